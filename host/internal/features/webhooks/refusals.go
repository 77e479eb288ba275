package webhooks

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// refusal is a reason for which a request stores nothing. Anyone may read its text, and the operator also gets the remedy.
type refusal struct {
	label        string // in the metrics
	status       int
	text, remedy string
}

// ofStranger reports whether anyone can cause a refusal, so that it must not make a host look ill.
func (r *refusal) ofStranger() bool {
	return r == unsigned || r == wrongSignature || r == largeAndWrong
}

// shownFor is how long after the last refusal of a kind `status` shows it. A provider may never repeat an event, so a person must hear of it.
func (r *refusal) shownFor() time.Duration {
	if r.ofStranger() {
		return logEvery
	}
	return 24 * time.Hour
}

var (
	unsigned = &refusal{"unsigned", http.StatusUnauthorized, "the request has no signature",
		"if it comes from the provider, check verify, and that the provider has a secret"}
	wrongSignature = &refusal{"wrong_signature", http.StatusUnauthorized, "the signature is wrong",
		"check secret, and that no proxy changes the body"}
	expired = &refusal{"expired", http.StatusUnauthorized, "the signed time is more than 5 minutes off",
		"check this host's clock"}
	tooLarge = &refusal{"too_large", http.StatusRequestEntityTooLarge, "the body is too large",
		"raise max_size, if the broker takes larger messages"}
	largeAndWrong = &refusal{tooLarge.label, tooLarge.status, "the body is too large, and its signature is wrong",
		"check secret; the host checks only bodies up to 64 MiB"}
	invalid   = &refusal{"invalid", http.StatusBadRequest, "the request is not valid as a message", "the host's log has the cause"}
	overRate  = &refusal{"over_rate", http.StatusTooManyRequests, "there are too many requests", "raise rate"}
	notStored = &refusal{"not_stored", http.StatusServiceUnavailable, "the broker has not confirmed the message",
		"the host's log has the cause"}
)

// logEvery is the least time between two lines of the log about refusals of one kind.
const logEvery = 15 * time.Minute

type incidentKey struct {
	hook   string
	reason *refusal
}

// incident counts refusals that are less than refusal.shownFor apart.
type incident struct {
	count               int
	first, last, logged time.Time
}

// refuse counts a refusal, and returns the error for the caller. cause may be nil.
func (w *Webhooks) refuse(h *hook, reason *refusal, cause error) error {
	w.requests.WithLabelValues(h.Name, reason.label).Inc()
	w.mu.Lock()
	defer w.mu.Unlock()
	now, key := time.Now(), incidentKey{h.Name, reason}
	i := w.incidents[key]
	if now.Sub(i.last) > reason.shownFor() {
		i = incident{first: now}
	}
	i.count++
	i.last = now
	if now.Sub(i.logged) > logEvery {
		i.logged = now
		w.site.Log.Warn("refused a request for a webhook; more of this kind are only counted", "webhook", h.Name, "reason", reason.text,
			logkey.Error, cause)
	}
	w.incidents[key] = i
	return api.WithStatus(reason.status, errors.New(reason.text))
}

func (w *Webhooks) problems(map[string]error) []problems.Problem { return w.list("webhook", false) }
func (w *Webhooks) notes() []problems.Problem                    { return w.list(problems.Unsigned, true) }

func (w *Webhooks) list(kind problems.ProblemKind, ofStrangers bool) (all []problems.Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for key, i := range w.incidents {
		h := hooksOf(w.site.Config())[key.hook]
		if h != nil && key.reason.ofStranger() == ofStrangers && time.Since(i.last) <= key.reason.shownFor() {
			p := problems.New(kind, h.Queue, h.Job,
				fmt.Sprintf("webhook %s has refused requests: %s; %s", h.Name, key.reason.text, key.reason.remedy), i.first.UTC())
			p.Count, p.Last = i.count, i.last.UTC()
			all = append(all, p)
		}
	}
	return all
}
