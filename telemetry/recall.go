package telemetry

import "sync"

// WaitedForClient adds a "recall" span, which names a pod, from the end of the last stage until now.
func (io *IO) WaitedForClient(pod string) {
	if io != nil {
		io.rec.client = io.v.r.clients.id(pod)
		io.Delayed(StageRecall)
	}
}

// maxClientNames limits the pods that a process remembers. The spans of earlier ones lose their names.
const maxClientNames = 4096

// clientNames numbers the names of pods, because a record has no pointers.
type clientNames struct {
	mu    sync.Mutex
	last  uint32
	ids   map[string]uint32
	names map[uint32]string
}

func (c *clientNames) id(pod string) uint32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if id, known := c.ids[pod]; known {
		return id
	} else if c.ids == nil {
		c.ids, c.names = map[string]uint32{}, map[uint32]string{}
	}
	c.last++
	if oldest, full := c.names[c.last-maxClientNames]; full {
		delete(c.ids, oldest)
		delete(c.names, c.last-maxClientNames)
	}
	c.ids[pod], c.names[c.last] = c.last, pod
	return c.last
}

func (c *clientNames) name(id uint32) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.names[id]
}
