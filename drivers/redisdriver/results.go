package redisdriver

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

var (
	resultsScript    = load(drains, "celery_results")
	chordCountScript = load(drains, "celery_count")
	chordCloseScript = load(drains, "celery_close")
)

var (
	_ drivers.ResultStore  = (*Driver)(nil)
	_ drivers.ChordCounter = (*Driver)(nil)
)

// StoreResults implements drivers.ResultStore.
func (d *Driver) StoreResults(ctx context.Context, results []drivers.TaskResult) error {
	if len(results) == 0 {
		return nil
	}
	c := &call{script: resultsScript}
	for _, r := range results {
		if !isCeleryKey(r.Key, drivers.TaskResultPrefix) {
			return fmt.Errorf("%q is not the key of a result: %w", r.Key, drivers.ErrInvalid)
		}
		if err := d.server.fits("result", len(r.Value)); err != nil {
			return err
		}
		c.keys = append(c.keys, r.Key)
		c.args = append(c.args, r.Value, max(0, r.Keep.Milliseconds()), r.IfWaiting)
	}
	d.run(ctx, c)
	return d.wrap("store results", c.cmd.Err())
}

// CountChordPart implements drivers.ChordCounter.
func (d *Driver) CountChordPart(ctx context.Context, p drivers.ChordPart, complete func(group string, entries []string) error) error {
	if !isCeleryKey(p.Key, drivers.ChordPrefix) {
		return fmt.Errorf("%q is not the key of a chord: %w", p.Key, drivers.ErrInvalid)
	}
	if err := d.server.fits("result", len(p.Entry)); err != nil {
		return err
	}
	index := "+inf"
	if p.Index != nil {
		index = strconv.Itoa(*p.Index)
	}
	count := &call{script: chordCountScript, keys: []string{p.Key},
		args: []any{p.TaskID, index, p.Entry, !p.Unordered, max(0, p.Keep.Milliseconds())}}
	d.run(ctx, count)
	answer, err := count.cmd.StringSlice()
	if err != nil || len(answer) == 0 {
		return d.wrap("count a task of a chord", err)
	}
	if err := complete(answer[0], answer[1:]); err != nil {
		return err
	}
	closing := &call{script: chordCloseScript, keys: count.keys}
	d.run(ctx, closing)
	return d.wrap("delete the counts of a chord", closing.cmd.Err())
}

// isCeleryKey reports whether a key has one of Celery's prefixes. A handler chooses the key, and must not reach those of
// queues and buckets, which have a hash tag.
func isCeleryKey(key, prefix string) bool {
	before, _, found := strings.Cut(key, prefix)
	return found && !strings.HasPrefix(before, "guesthand:") && !strings.Contains(strings.TrimSuffix(before, ":"), "}:")
}
