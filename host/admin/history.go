package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// history handles GET /v1/history?step=minute&queue=Q&job=J&customer=C&since=TIME&by=time,queue.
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
	life := s.lifeOf(cmp.Or(callerOf(r).Scope.OnlyCustomer(), q.Get("customer")))
	if !life.Began.IsZero() { // the period in which the customer has begun can have the counts of the erased one
		f.Since = clock.Later(f.Since, life.Began.Truncate(step).Add(step))
	}
	h, err := s.historyOf(r.Context(), f, q.Get("customer"))
	h.Versions = keep(h.Versions, func(v ledger.Version) bool { return !life.CameAfter(v.Loaded) })
	respond(s, w, h, err)
}

// historyOf returns the history of a customer's handlers, or of all jobs for "".
func (s *Server) historyOf(ctx context.Context, f ledger.HistoryFilter, customer string) (host.History, error) {
	if customer == "" {
		return s.view.History(ctx, f)
	}
	if err := s.checkOwner(ctx, "the history", customer); err != nil {
		return host.History{}, err
	}
	byJob := f.ByJob
	f.ByJob = true // a sum would include the jobs of others
	all, err := s.view.History(ctx, f)
	all.Versions = keep(all.Versions, func(v ledger.Version) bool { return s.ownerOf(v.Job).Customer == customer })
	all.Items = keep(all.Items, func(p ledger.Period) bool { return s.ownerOf(p.Job).Customer == customer })
	if !byJob {
		for i := range all.Items {
			all.Items[i].Job = ""
		}
		all.Items = sumPeriods(all.Items)
	}
	return all, err
}
