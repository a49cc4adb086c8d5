package main

const sharedManifest = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: common}
spec: {storageClassName: remora-shared, accessModes: [ReadWriteMany], resources: {requests: {storage: 64Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  template:
    spec:
      containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: common}}]
`

// shared returns a check that runs workers on the two mounts of a shared volume.
func (d *dev) shared(workers ...string) func() (string, error) {
	const dir = disk + "/shared"
	return func() (_ string, err error) {
		err = d.start(dir, sharedManifest)
		for i := 0; i < len(workers) && err == nil; i++ {
			_, err = worker(workers[i], dir+"/pods/web-0/data", dir+"/pods/web-1/data")()
		}
		return "", err
	}
}
