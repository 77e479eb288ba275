package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

// history handles GET /v1/history?step=minute&queue=Q&job=J&since=TIME&by=time,queue.
func (s *Server) history(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	step, ok := map[string]time.Duration{"": ledger.Minute, "minute": ledger.Minute, "hour": ledger.Hour}[q.Get("step")]
	if !ok {
		s.fail(w, http.StatusBadRequest, fmt.Errorf("step: %q is neither minute nor hour", q.Get("step")))
		return
	}
	f := ledger.HistoryFilter{Step: step, Queue: q.Get("queue"), Job: q.Get("job")}
	for word := range strings.SplitSeq(cmp.Or(q.Get("by"), "time"), ",") {
		by := map[string]*bool{"time": &f.ByTime, "queue": &f.ByQueue, "job": &f.ByJob}[word]
		if by == nil {
			s.fail(w, http.StatusBadRequest, fmt.Errorf("by: %q is not time, queue or job", word))
			return
		}
		*by = true
	}
	if v := q.Get("since"); v != "" {
		var err error
		if f.Since, err = time.Parse(time.RFC3339Nano, v); err != nil {
			s.fail(w, http.StatusBadRequest, fmt.Errorf("since: %w", err))
			return
		}
	}
	h, err := s.view.History(r.Context(), f)
	respond(s, w, h, err)
}
