package oracle

import (
	"context"
	"sync"
)

// pool keeps systems ready. An etcd mostly waits for its election, and a database can be copied
// while another is in use.
type pool struct {
	ready chan made
	stop  context.CancelFunc
	ended sync.WaitGroup
}

type made struct {
	system *system
	err    error
}

// newPool starts systems in advance, one per maker.
func newPool(makers int, create func() (*system, error)) *pool {
	ctx, cancel := context.WithCancel(context.Background())
	p := &pool{ready: make(chan made), stop: cancel}
	for range makers {
		p.ended.Go(func() {
			for ctx.Err() == nil {
				s, err := create()
				select {
				case p.ready <- made{s, err}:
				case <-ctx.Done():
					if err == nil {
						_ = s.close() // it was never used
					}
				}
			}
		})
	}
	return p
}

func (p *pool) get() (*system, error) {
	m := <-p.ready
	return m.system, m.err
}

func (p *pool) close() {
	p.stop()
	p.ended.Wait()
}
