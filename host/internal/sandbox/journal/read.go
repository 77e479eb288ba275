package journal

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Read returns the last runs of a message, oldest first, without changing its journal. Each record has the run's tally
// and the calls that it made itself. A journal does not have the bodies of requests.
func (s *Store) Read(ctx context.Context, m *Message, maximum int) ([]engine.Record, error) {
	j := &Journal{store: s, m: m}
	steps, err := j.find(ctx)
	if err != nil {
		return nil, err
	}
	var runs []engine.Record
	for i := len(steps) - 1; i >= 0 && len(runs) < maximum; i-- {
		if steps[i].Run == nil {
			continue
		}
		past, err := pastOf(steps)
		if err != nil {
			return nil, err
		}
		runs = append(runs, engine.Record{Tally: steps[i].Run.Tally, Calls: lastCalls(past)})
		steps = steps[:i]
	}
	slices.Reverse(runs)
	return runs, nil
}

// LastDigest returns the digest of the module that the last run of a message had, or "" if the message has no journal.
func (s *Store) LastDigest(ctx context.Context, m *Message) (string, error) {
	j := &Journal{store: s, m: m}
	steps, err := j.find(ctx)
	run := lastRun(steps)
	if err != nil || run == nil {
		return "", err
	}
	return run.Digest, nil
}

// lastCalls returns the calls that the last run made, or that were answered only then.
func lastCalls(past []engine.Step) (last []engine.OutsideCall) {
	var calls []engine.OutsideCall
	own := map[int]bool{}
	for _, s := range past {
		switch {
		case s.Run != nil:
			clear(own)
		case s.Call != nil:
			own[len(calls)] = true
			calls = append(calls, engine.OutsideCall{Name: s.Call.Name, Target: s.Call.Target})
		case s.Answer != nil:
			own[s.Answer.Call] = true
			calls[s.Answer.Call].Answer = &engine.Answer{Status: s.Answer.Status, Body: s.Answer.Body, Error: s.Answer.Error}
		}
	}
	for i, c := range calls {
		if own[i] {
			last = append(last, c)
		}
	}
	return last
}
