package status

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Acknowledge ends a problem that lies in the past on all hosts, until it happens again. It returns the problem.
func (h *Host) Acknowledge(ctx context.Context, id string) (problems.Problem, error) {
	others := h.takeSurvey(ctx)
	queues, away := h.brokerStates(ctx)
	found := slices.DeleteFunc(append(h.ofEachHost(queues, away, others), h.allNotes(others)...), func(p problems.Problem) bool { return p.ID != id })
	var seen []problems.Acknowledgement
	for _, p := range found {
		if p.Past && len(p.Workers) == 1 {
			seen = append(seen, problems.Acknowledgement{ID: id, Worker: p.Workers[0], Last: p.Last})
		}
	}
	switch {
	case len(found) == 0:
		return problems.Problem{}, fmt.Errorf("no host has the problem %.40q; guesthand status shows what you can acknowledge: %w", id, drivers.ErrNotFound)
	case len(seen) == 0 && found[0].Severity == "":
		return problems.Problem{}, api.WithStatus(http.StatusConflict, fmt.Errorf("only an older host reports the problem %s, "+
			"so you cannot acknowledge it; upgrade or stop that host", id))
	case len(seen) == 0:
		return problems.Problem{}, api.WithStatus(http.StatusConflict, fmt.Errorf("you cannot acknowledge the problem %s, because it still lasts; "+
			"it ends when %s", id, problems.Ends(found[0].Kind)))
	}
	h.KeepAcknowledged(seen)
	if _, errs := h.Peers.Ask(ctx, ask.Question{Acknowledged: seen}); len(errs) > 0 {
		h.Logger().Debug("some hosts will learn of an acknowledgement only from a later survey", logkey.Error, errs)
	}
	return problems.ByUrgency(found)[0], nil
}

// KeepAcknowledged takes acknowledgements. It does not fail on a full disk, because an operator needs it most during an incident.
func (h *Host) KeepAcknowledged(more []problems.Acknowledgement) {
	if err := h.acknowledged.Add(more...); err != nil {
		h.Logger().Warn("could not keep the acknowledged problems, so they may return after a restart", logkey.Error, err)
	}
}

// learnAcknowledged takes what operators have acknowledged at other hosts.
func (h *Host) learnAcknowledged(s *peers.Survey) {
	var more []problems.Acknowledgement
	for _, r := range s.Items {
		more = append(more, r.Acknowledged...)
	}
	h.KeepAcknowledged(more)
}
