package spec

import (
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Slot is the stable identity under which a pod finds its volumes: pod volume V maps to the Volume
// V-NAME. The webhook and the node plugin must agree on the slot, so both get it from Owners.
type Slot struct {
	// Workload is the prefix shared by the slots of all pods of a workload, such as a Deployment's
	// name. It is empty if the slot is not known yet, because the pod has no name (generateName) or
	// is a DaemonSet pod without a node.
	Workload string
	// Name is the pod's slot. If it is empty, the pod takes any of WORKLOAD-0, WORKLOAD-1 and so on
	// whose previous pod is gone. That choice is made on the pod's node.
	Name string
	// scaledBy is the owner from which Owners.Replicas reads the pod count.
	scaledBy owner
}

// Volume returns the name of the Volume for a pod volume in the named slot.
func (Slot) Volume(volume, slot string) string { return volume + "-" + slot }

// Index extracts the slot number from the name of a Volume. ok is false if the Volume does not
// belong to one of the workload's numbered slots.
func (s Slot) Index(volume, object string) (n int, ok bool) {
	text, ok := strings.CutPrefix(object, volume+"-"+s.Workload+"-")
	if !ok || text == "" || strings.Trim(text, "0123456789") != "" || len(text) > 1 && text[0] == '0' {
		return 0, false
	}
	n, err := strconv.Atoi(text)
	return n, err == nil
}

// These constants describe the names that the API server creates for generateName
// (k8s.io/apiserver/pkg/storage/names). The hashes in ReplicaSet names use the same letters.
const (
	longestPrefix = 58
	randomLength  = 5
	randomLetters = "bcdfghjklmnpqrstvwxz2456789"
)

func isRandom(s string) bool { return s != "" && strings.Trim(s, randomLetters) == "" }

// Generated reports whether the pod's name was or will be randomly generated, in which case its
// replacement gets a different name. Checking generateName is not enough, because controllers such
// as StatefulSet set it and still assign a stable name.
func Generated(pod *corev1.Pod) bool {
	if pod.GenerateName == "" || pod.Name == "" {
		return pod.Name == ""
	}
	end, ok := strings.CutPrefix(pod.Name, pod.GenerateName[:min(len(pod.GenerateName), longestPrefix)])
	return ok && len(end) == randomLength && isRandom(end)
}
