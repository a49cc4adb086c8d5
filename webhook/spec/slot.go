package spec

import (
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// Slot is whose volumes a pod takes: the Volume of pod volume V is V-NAME. The webhook and the node plugin must agree on it, so both ask Owners.
type Slot struct {
	// Workload is the name that the slots of all pods of a workload begin with, a Deployment's for example. Empty: it is not known yet,
	// because the pod has no name (generateName), or no node (of a DaemonSet).
	Workload string
	// Name is the pod's slot. Empty: the pod takes one of WORKLOAD-0, WORKLOAD-1 and so on whose owner is gone, and which one is
	// known only on its node.
	Name string
	// counted is whom Owners.Replicas asks.
	scaledBy owner
}

// Volume returns the name of the Volume of a pod volume in a slot of that name.
func (Slot) Volume(volume, slot string) string { return volume + "-" + slot }

// Index reads the number of a numbered slot from the name of its Volume; ok is false if the Volume is none of them.
func (s Slot) Index(volume, object string) (n int, ok bool) {
	text, ok := strings.CutPrefix(object, volume+"-"+s.Workload+"-")
	if !ok || text == "" || strings.Trim(text, "0123456789") != "" || len(text) > 1 && text[0] == '0' {
		return 0, false
	}
	n, err := strconv.Atoi(text)
	return n, err == nil
}

// The names that the API server makes for generateName (k8s.io/apiserver/pkg/storage/names), and the letters of its random part, of
// which the hashes in the names of ReplicaSets are made, too.
const (
	longestPrefix = 58
	randomLength  = 5
	randomLetters = "bcdfghjklmnpqrstvwxz2456789"
)

func isRandom(s string) bool { return s != "" && strings.Trim(s, randomLetters) == "" }

// Generated says whether the pod's name was made for it, or will be: then the pod that takes its place has another. Controllers such as
// StatefulSet set generateName and give a name all the same.
func Generated(pod *corev1.Pod) bool {
	if pod.GenerateName == "" || pod.Name == "" {
		return pod.Name == ""
	}
	end, ok := strings.CutPrefix(pod.Name, pod.GenerateName[:min(len(pod.GenerateName), longestPrefix)])
	return ok && len(end) == randomLength && isRandom(end)
}
