package snapshot

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/remora-storage/remora/tiering/upload"
)

// limits holds how much of each size limit the volume used in the latest uploads of this process.
type limits struct {
	mu    sync.Mutex
	usage map[upload.Limit]upload.Usage
}

func (l *limits) set(u upload.Usage) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.usage == nil {
		l.usage = map[upload.Limit]upload.Usage{}
	}
	l.usage[u.Limit] = u
}

func (l *limits) all() []upload.Usage {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(maps.Values(l.usage), func(a, b upload.Usage) int {
		return strings.Compare(string(a.Limit), string(b.Limit))
	})
}

// warnings returns a message for each limit that the volume approaches.
func (l *limits) warnings() (messages []string) {
	for _, u := range l.all() {
		if w := u.Warning(); w != "" {
			messages = append(messages, w)
		}
	}
	return messages
}
