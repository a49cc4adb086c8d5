apiVersion: v1
kind: Pod
metadata:
  name: p
  annotations:
    remora.dev/volumes: a, b, c, d, e, f, g, h, i, j
    a.remora.dev/size: 20GiB
    b.remora.dev/size: "-1"
    c.remora.dev/size: "0"
    d.remora.dev/size: 500m
    e.remora.dev/size: 20 gb
    f.remora.dev/size: lots
    g.remora.dev/size: 2Ei
    h.remora.dev/size: 5368709120
    i.remora.dev/size: ""
    j.remora.dev/class: default # set explicitly, because the implicit class depends on the mode
spec:
  containers:
  - name: app
    volumeMounts:
    - {name: a, mountPath: /a}
    - {name: b, mountPath: /b}
    - {name: c, mountPath: /c}
    - {name: d, mountPath: /d}
    - {name: e, mountPath: /e}
    - {name: f, mountPath: /f}
    - {name: g, mountPath: /g}
    - {name: h, mountPath: /h}
    - {name: i, mountPath: /i}
    - {name: j, mountPath: /j}
