package webhooks

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// refusal is a reason for which a request stores nothing. Anyone may read its text, and the operator also gets the remedy.
type refusal struct {
	label  string // in the metrics
	status int
	// severity is Note if anyone can cause the refusal, and Ticket if a customer can, or a stranger who repeats a signed request.
	severity     problems.Severity
	text, remedy string
}

func (r *refusal) ofStranger() bool { return r.severity == problems.Note }

var (
	unsigned = &refusal{"unsigned", http.StatusUnauthorized, problems.Note, "the request has no signature",
		"if it comes from the provider, check verify, and that the provider has a secret"}
	wrongSignature = &refusal{"wrong_signature", http.StatusUnauthorized, problems.Note, "the signature is wrong",
		"check secret, and that no proxy changes the body"}
	expired = &refusal{"expired", http.StatusUnauthorized, problems.Ticket, "the signed time is more than 5 minutes off",
		"check this host's clock"}
	early    = &refusal{expired.label, expired.status, problems.Page, expired.text, "it is in the future, so check this host's clock"}
	tooLarge = &refusal{"too_large", http.StatusRequestEntityTooLarge, problems.Page, "the body is too large",
		"raise max_size, if the broker takes larger messages"}
	largeAndOld = &refusal{tooLarge.label, tooLarge.status, problems.Ticket, "the body is too large, and its signed time is too old",
		"check max_size and this host's clock"}
	largeAndWrong = &refusal{tooLarge.label, tooLarge.status, problems.Note, "the body is too large, and its signature is wrong",
		"check secret; the host checks only bodies up to 64 MiB"}
	invalid = &refusal{"invalid", http.StatusBadRequest, problems.Ticket, "the request is not valid as a message",
		"the host's log has the cause"}
	overRate = &refusal{"over_rate", http.StatusTooManyRequests, problems.Page, "there are too many requests", "raise rate"}
	flooded  = &refusal{overRate.label, overRate.status, problems.Ticket, overRate.text,
		"some have the same body; if they come from the provider, raise rate"}
	notStored = &refusal{"not_stored", http.StatusServiceUnavailable, problems.Page, "the broker has not confirmed the message",
		"the host's log has the cause"}
	overShare = &refusal{notStored.label, notStored.status, problems.Ticket, notStored.text, "the customer has too many bytes waiting"}
)

// logEvery is the least time between two lines of the log about refusals of one kind.
const logEvery = 15 * time.Minute

// tally counts requests.
type tally struct {
	count       int
	first, last time.Time
}

func (t *tally) add(now time.Time) { t.merge(tally{1, now, now}) }

func (t *tally) merge(other tally) {
	if t.count == 0 || other.first.Before(t.first) {
		t.first = other.first
	}
	t.count += other.count
	t.last = clock.Later(t.last, other.last)
}

// problem returns a problem that an operator can acknowledge. Its text must not vary, because its id rests on that.
func (t *tally) problem(h *hook, kind problems.ProblemKind, text string) problems.Problem {
	p := problems.New(kind, h.Queue, h.Job, "webhook "+h.Name+" "+text, t.first.UTC())
	p.Count, p.Last, p.Past = t.count, t.last.UTC(), true
	return p
}

type incidentKey struct {
	hook   string
	reason *refusal
}

// incident has the refusals of one webhook for one reason.
type incident struct {
	missing map[mark]missingEvent
	others  tally // the requests of strangers, and those for which missing had no room
	logged  time.Time
}

// refuse counts a refusal, and returns the error for the caller. id is zero for a stranger's request, and cause may be nil.
func (w *Webhooks) refuse(h *hook, reason *refusal, id identity, cause error) error {
	w.requests.WithLabelValues(h.Name, reason.label).Inc()
	w.mu.Lock()
	defer w.mu.Unlock()
	now, key := time.Now(), incidentKey{h.Name, reason}
	if w.incidents[key] == nil {
		w.incidents[key] = &incident{missing: map[mark]missingEvent{}}
	}
	i := w.incidents[key]
	w.expireOthers(key, i)
	if reason.ofStranger() {
		i.others.add(now)
	} else {
		i.miss(h, id, now)
		chans.Ring(w.missed)
	}
	if now.Sub(i.logged) > logEvery {
		i.logged = now
		w.site.Log.Warn("refused a request for a webhook; more of this kind are only counted", "webhook", h.Name, "reason", reason.text,
			logkey.Error, cause)
	}
	return api.WithStatus(reason.status, errors.New(reason.text))
}

// expireOthers ends incident.others when its time is over. Refusals of strangers stay until a signed request shows that the secret is
// right, because some providers drop an event after one 401. The caller holds w.mu.
func (w *Webhooks) expireOthers(key incidentKey, i *incident) {
	age := time.Since(i.others.last)
	over := age > missingFor
	if key.reason.ofStranger() {
		over = age > doubtFor || age > logEvery && !w.signed[key.hook].Before(i.others.last)
	}
	if over {
		i.others = tally{}
	}
}

func (w *Webhooks) problems(map[string]error) []problems.Problem { return w.list(false) }
func (w *Webhooks) notes() []problems.Problem                    { return w.list(true) }

func (w *Webhooks) list(notes bool) []problems.Problem {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(append(w.listRefusals(), w.listDoubts()...), func(p problems.Problem) bool {
		return (p.Severity == problems.Note) != notes
	})
}

// listRefusals counts only the requests whose events are still missing. The caller holds w.mu.
func (w *Webhooks) listRefusals() (all []problems.Problem) {
	for key, i := range w.incidents {
		w.expireOthers(key, i)
		w.dropArrived(i)
		h, total := hooksOf(w.site.Config())[key.hook], i.others
		for _, e := range i.missing {
			total.merge(e.tally)
		}
		if h == nil || total.count == 0 {
			continue
		}
		kind := problems.Webhook
		if key.reason.ofStranger() {
			kind = problems.Unsigned
		}
		p := total.problem(h, kind, fmt.Sprintf("has refused requests: %s; %s", key.reason.text, key.reason.remedy))
		p.Severity = key.reason.severity
		if key.reason == overShare {
			p.Owner = w.site.Owners(h.Job).Customer
		}
		all = append(all, p)
	}
	return all
}
