package egress

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// A proxy or firewall may forget idle connections without closing them. Each would cost a request its whole timeout. So
// once a reused connection gives no answer, the client closes its idle ones to that server.
//
// That happens before the next request, because an HTTP/2 connection becomes idle only after its request has returned.
type staleness struct {
	suspected atomic.Bool
	closing   sync.Mutex
	round     atomic.Int64 // how often the idle connections were closed
}

// minSilence is how long a request must have waited before its cancellation says something about the connection.
// Handlers also cancel requests that they no longer need.
const minSilence = time.Second

// roundTrip sends a request, and watches for connections that have gone stale.
func (p *pool) roundTrip(req *http.Request, t *tries) (*http.Response, error) {
	s := &p.stale
	if s.suspected.Load() {
		s.closeIdle(p.transport)
	}
	round, began := s.round.Load(), time.Now()
	res, err := p.send(req)
	if err == nil || !t.reused.Load() || errors.Is(err, context.Canceled) && time.Since(began) < minSilence {
		return res, err
	}
	// The requests of one round count once. Otherwise a server that hangs would keep its pool empty.
	if s.round.Load() == round {
		s.suspected.Store(true)
	}
	return nil, err
}

func (s *staleness) closeIdle(t *http.Transport) {
	s.closing.Lock()
	defer s.closing.Unlock()
	if s.suspected.Load() {
		t.CloseIdleConnections()
		s.round.Add(1)
		s.suspected.Store(false)
	}
}
