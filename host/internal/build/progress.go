package build

import (
	"sync"
	"sync/atomic"
	"time"
)

// progressInterval is the time between two progress lines. A build that is quicker than that prints none.
const progressInterval = 3 * time.Second

// Progress shows the current step of a slow build at regular intervals.
type Progress struct {
	step    atomic.Pointer[string]
	stop    chan struct{}
	showing sync.WaitGroup
}

// StartProgress calls show from another goroutine at regular intervals. The caller must call Stop.
func StartProgress(show func(elapsed time.Duration, step string)) *Progress {
	p := &Progress{stop: make(chan struct{})}
	p.Step("")
	began := time.Now()
	p.showing.Go(func() {
		for {
			select {
			case <-time.After(progressInterval):
				show(time.Since(began).Round(time.Second), *p.step.Load())
			case <-p.stop:
				return
			}
		}
	})
	return p
}

// Step names the current step of the build. Any goroutine may call it. On a nil Progress it does nothing.
func (p *Progress) Step(text string) {
	if p != nil {
		p.step.Store(&text)
	}
}

// Stop ends the calls of show, and waits for a call that is under way.
func (p *Progress) Stop() {
	close(p.stop)
	p.showing.Wait()
}
