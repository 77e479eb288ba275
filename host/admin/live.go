package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

const (
	// liveTick is the interval of updates for a dashboard, and maxLive the most open dashboards.
	liveTick = time.Second
	maxLive  = 32
	// liveHandlers is the limit that the dashboard asks for.
	liveHandlers = 200
)

// live streams the overview as server-sent events, until the client closes the connection, the host stops, or the
// rights of the token change. Of the selection, only the limit counts.
func (s *Server) live(w http.ResponseWriter, r *http.Request, sel selection) {
	select {
	case s.lives <- struct{}{}:
		defer func() { <-s.lives }()
	default:
		s.fail(w, http.StatusServiceUnavailable, fmt.Errorf("%d dashboards are already open; close one of them", maxLive))
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	out := http.NewResponseController(w)
	tick := time.NewTicker(liveTick)
	defer tick.Stop()
	latest := &recent[[]byte]{} // for a stream whose overview differs from the shared ones
	if limited := callerOf(r).Limited(); !limited && sel.limit == 0 {
		latest = &s.latest
	} else if !limited && sel.limit == liveHandlers {
		latest = &s.notable
	}
	for !s.rightsChanged(r) {
		b := latest.get(liveTick*9/10, func() []byte { return s.snapshot(r.Context(), sel.limit) })
		// The server's write timeout is for a whole answer, but this answer never ends.
		err := out.SetWriteDeadline(time.Now().Add(10 * liveTick))
		if err == nil {
			_, err = fmt.Fprintf(w, "event: overview\ndata: %s\n\n", b)
		}
		if err != nil || out.Flush() != nil {
			return // the client is gone
		}
		select {
		case <-r.Context().Done():
			return
		case <-s.stopping:
			return
		case <-tick.C:
		}
	}
}

// snapshot returns the overview as JSON. All clients share it, so it does not end with one client's request.
func (s *Server) snapshot(ctx context.Context, limit int) []byte {
	b, err := json.Marshal(withNotable(s.view.Overview(context.WithoutCancel(ctx)), limit))
	if err != nil {
		s.log.Error("could not write the overview as JSON", "error", err)
	}
	return b
}
