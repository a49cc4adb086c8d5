package waiting

import "fmt"

// devices reports the pods whose mounts or raw devices have failed, or whose devices are in use by their node.
func (d *diagnosis) devices() {
	for _, pod := range d.Pods {
		if d.DeviceLost(pod) {
			fix := fmt.Sprintf("kubectl -n %s delete pod %s, and create it again unless its controller does", pod.Namespace, pod.Name)
			d.report(about("pod", pod), stops(fix, "it has lost a raw device or a mount, and a running container cannot get "+
				"another; flushed data is intact"))
		}
		d.report(about("pod", pod), fromEvent(d.newest(pod, nodeEventLifetime, oneOf("DeviceHeld"))))
	}
}
