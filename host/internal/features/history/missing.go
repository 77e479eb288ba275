package history

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// This file says what an answer may lack.

// The kinds of gaps that no ledger stores.
const (
	gone         ledger.GapKind = "gone"
	full         ledger.GapKind = "full"
	expired      ledger.GapKind = "expired"
	overMax      ledger.GapKind = "max"
	withoutTexts ledger.GapKind = "texts"
	overShare    ledger.GapKind = "share"
)

// sentences takes the hosts or runs, and the two times of a gap.
var sentences = map[ledger.GapKind]string{
	gone:              "runs from %[2]s to %[3]s may be missing, because their host is gone: %[1]s",
	full:              "runs from %[2]s to %[3]s are missing, because a full ledger has deleted them: %[1]s",
	expired:           "runs that ended before %[3]s may have been deleted for their age",
	overMax:           "runs that ended before %[3]s may be missing, because the history has reached its max",
	withoutTexts:      "some runs from %[2]s to %[3]s have no payloads, logs and results in the history, because their customer has added more than its plan allows",
	overShare:         "the history has only counted %[1]s from %[2]s to %[3]s, because a customer gets only a share of it each day",
	ledger.Dropped:    "some runs from %[2]s to %[3]s are missing, because a ledger could not keep up: %[1]s",
	ledger.Killed:     "some runs from %[2]s to %[3]s may be missing, because a host has ended abruptly: %[1]s",
	ledger.Unexported: "runs from %[2]s to %[3]s are missing, because a ledger has deleted them before the history had them: %[1]s",
	ledger.Unmarked:   "an older guesthand has run messages from %[2]s to %[3]s, and has not kept their trees: %[1]s",
	ledger.Cut:        "some payloads or results from %[2]s to %[3]s were cut, and the search reads only their beginning",
}

// namedHosts is the most hosts in a sentence.
const namedHosts = 5

// question is what matters of a question and its answer.
type question struct {
	since, before time.Time // zero without a limit
	searches      bool      // in payloads
	counts        bool      // the answer has counts, which outlast the runs
	tree          bool      // the runs were selected by their mark
	onlyUnmarked  bool
	empty         bool
	// dated is true if the caller has named since.
	dated bool

	asked    []string // the processes that were asked
	storeErr error
}

// questionOf returns what to ask about the gaps in the answer to a filter. incomplete is false if the rows cannot lack anything,
// because they are all attempts of one finished message.
func questionOf(f ledger.Filter, rows []ledger.Row) (q question, incomplete bool) {
	q = question{since: f.Since, before: f.Before, searches: f.Deep && f.Text != "", empty: len(rows) == 0, dated: !f.Since.IsZero(),
		tree: f.Tree != ""}
	if q.empty {
		return q, true
	}
	newest, oldest := rows[0], rows[len(rows)-1]
	hasFirst := oldest.Attempt <= 1 && (f.ID != "" || (q.tree && isRoot(oldest)))
	if hasFirst || len(rows) >= cmp.Or(max(f.Limit, 0), ledger.DefaultLimit) {
		q.since = oldest.Finished
	}
	return q, f.ID == "" || !newest.Final() || len(rows) < newest.Attempt
}

func isRoot(r ledger.Row) bool {
	return r.Links == nil || (r.Links.Parent == nil && r.Links.Cohort == "")
}

// Unmarked says so if a run that has ended at a time may lack its tree's mark because an older host has run it.
func (h *History) Unmarked(ctx context.Context, finished time.Time) []string {
	return h.missing(ctx, question{since: finished, before: finished.Add(1), onlyUnmarked: true})
}

func (h *History) missing(ctx context.Context, q question) (all []string) {
	var inStore map[string]pghistory.Ledger
	if h.store != nil && q.storeErr == nil {
		inStore, q.storeErr = h.store.Ledgers(ctx)
	}
	if q.storeErr != nil {
		all = append(all, h.storeFailed(q.storeErr))
	}
	entries, err := h.roster.read(ctx, inStore)
	own, ownErr := h.roster.own(ctx, h.site.Lookup().Ledger)
	if err = cmp.Or(err, ownErr); err != nil {
		h.site.Log.Debug("cannot read the roster of ledgers", logkey.Error, err)
		all = append(all, "the store does not say now whether hosts are gone or have lost runs")
	}
	if own.ID != "" {
		if h.site.Host == nil {
			own.Host = cmp.Or(entries[own.ID].Host, "this host")
		}
		entries[own.ID] = own
	}
	s := survey{question: q, oldest: time.Now().Add(-h.roster.keep()), inStore: inStore, found: map[ledger.GapKind]*finding{}}
	for _, e := range entries {
		// Without a way to ask a host, only the database knows that it lives.
		heard := h.roster.unasked && !e.Stopped && time.Since(inStore[e.ID].Seen) < 3*idleEvery
		s.add(&e, e.ID == own.ID || heard || slices.Contains(q.asked, e.Process))
	}
	if until := pghistory.DroppedUntil(inStore); !until.IsZero() {
		s.note("", ledger.Gap{Kind: overMax, Until: until.Add(-time.Second)}) // sentence rounds it up
	}
	all = append(all, s.sentences()...)
	if q.empty && h.roster.unasked && h.store == nil {
		all = append(all, "other hosts cannot be asked without a broker under [store], so their runs are missing")
	}
	if q.searches && h.site.Config().Ledger.Payloads == 0 {
		all = append(all, `runs keep no payloads; for that, set payloads = "4KiB" under [ledger]`)
	}
	return all
}

// survey collects the gaps that concern a question.
type survey struct {
	question
	oldest  time.Time                   // earlier runs need not be kept
	inStore map[string]pghistory.Ledger // nil unless the database was read
	found   map[ledger.GapKind]*finding
}

// finding is all gaps of a kind.
type finding struct {
	hosts       []string
	from, until time.Time
}

func (s *survey) add(e *entry, lives bool) {
	from, until := e.span()
	handed := s.inStore[e.ID].Handed
	if !lives && until.After(handed) {
		if now := time.Now(); until.After(now) && !e.Stopped {
			until = now
		}
		s.note(e.Host, ledger.Gap{Kind: gone, From: clock.Later(from, handed), Until: until})
	}
	if !from.IsZero() && from.Before(s.oldest) {
		s.note("", ledger.Gap{Kind: expired, Until: s.oldest})
	}
	if lives && e.Deleted.After(handed) {
		deleted := ledger.Gap{Kind: expired, From: clock.Later(from, handed), Until: e.Deleted}
		if s.inStore != nil {
			deleted.Kind = ledger.Unexported
		} else if e.Full {
			deleted.Kind = full
		}
		s.note(e.Host, deleted)
	}
	for _, g := range e.Gaps {
		s.note(e.Host, g)
	}
}

func (s *survey) note(host string, g ledger.Gap) {
	if !s.concerns(g) {
		return
	}
	f := s.found[g.Kind]
	if f == nil {
		f = &finding{from: g.From}
		s.found[g.Kind] = f
	}
	if g.From.Before(f.from) {
		f.from = g.From
	}
	f.hosts, f.until = append(f.hosts, host), clock.Later(f.until, g.Until)
}

func (s *survey) concerns(g ledger.Gap) bool {
	switch {
	case sentences[g.Kind] == "", g.Until.Before(s.since), !s.before.IsZero() && !g.From.Before(s.before):
		return false
	case s.onlyUnmarked:
		return g.Kind == ledger.Unmarked
	case s.counts:
		return g.Kind == gone || g.Kind == ledger.Dropped
	case g.Kind == expired: // people expect that, so it would only be noise beside a result
		return s.empty || s.dated
	}
	return !g.Until.Before(s.oldest) && (g.Kind != ledger.Cut || s.searches) && (g.Kind != ledger.Unmarked || s.tree)
}

func (s *survey) sentences() (all []string) {
	for _, kind := range slices.Sorted(maps.Keys(s.found)) {
		f := s.found[kind]
		hosts := slices.Compact(slices.Sorted(slices.Values(f.hosts)))
		names := strings.Join(hosts[:min(len(hosts), namedHosts)], ", ")
		if len(hosts) > namedHosts {
			names += fmt.Sprintf(" and %d more", len(hosts)-namedHosts)
		}
		all = append(all, sentence(kind, names, f.from, f.until))
	}
	return all
}

// sentence rounds the times outwards.
func sentence(kind ledger.GapKind, hosts string, from, until time.Time) string {
	return fmt.Sprintf(sentences[kind], hosts, from.UTC().Format(time.RFC3339), until.Add(time.Second).UTC().Format(time.RFC3339))
}

// Away names the hosts that are gone, and whose disks may have runs. asked has the ids of the processes that live.
func (h *History) Away(ctx context.Context, asked []string) (hosts []string, err error) {
	entries, err := h.roster.read(ctx, nil)
	for _, e := range entries {
		if from, _ := e.span(); !from.IsZero() && e.Process != h.site.Host.ID && !slices.Contains(asked, e.Process) {
			hosts = append(hosts, e.Host)
		}
	}
	return hosts, err
}
