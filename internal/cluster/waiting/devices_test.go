package waiting

import "testing"

func TestPodsWithRawDevices(t *testing.T) {
	check(t,
		when("lost", func(w *world) {
			pod := w.pod("vm")
			w.Nodes[pod.Spec.NodeName].Report.LostDevices = []string{string(pod.UID)}
		}, "stops pod shop/vm: it has lost a raw device.*delete pod vm"),
		when("held", func(w *world) { w.warn(running(w.pod("vm")), "DeviceHeld", "has activated dm-3; fix: deactivate") },
			"stops pod shop/vm: has activated dm-3; the message suggests: deactivate; fix: deactivate the device"))
}
