package remote

import (
	"sync"
	"time"
)

// The windows of all clients together are more memory than a keeper should use. Large reads and writes
// therefore also take their bytes from one budget, before their buffer is allocated. A request returns them after
// budgetTime at the latest, so that a frozen client or a slow bucket cannot stall the others.
const (
	budget     = 32 << 20
	budgetTime = 3 * time.Second
)

// reserve takes the cost of a request from the budget. release may be called repeatedly. I/O limits make
// requests wait for long, so a limited volume has no budget.
func (c *connection) reserve(cost int64) (release func(), _ error) {
	if cost <= minCost || c.s.limited() {
		return func() {}, nil
	} else if err := c.s.budget.Acquire(c.ctx, cost); err != nil {
		return nil, err
	}
	once := sync.OnceFunc(func() { c.s.budget.Release(cost) })
	timer := time.AfterFunc(budgetTime, once)
	return func() {
		timer.Stop()
		once()
	}, nil
}

func (s *Server) limited() bool { return s.cfg.Limiter != nil && s.cfg.Limiter.Limited() }
