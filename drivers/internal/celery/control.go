package celery

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

const (
	// MaxRevoked is how many revocations a queue remembers, as Celery's worker does.
	MaxRevoked = 50_000
	// revokedFor is how long after a revocation a task that arrives is still revoked, as under Celery. A task that has arrived
	// by then stays revoked, however long it waits.
	revokedFor = 3 * time.Hour
)

// unsupported has the commands that change what a worker runs, and what does the same for a host.
var unsupported = map[string]string{
	"rate_limit": "set the handler's rate", "time_limit": "set the handler's timeout", "shutdown": "send the host SIGTERM",
	"cancel_consumer": "use guesthand pause", "add_consumer": "use guesthand resume, or configure the queue",
	"pool_grow": "set concurrency", "pool_shrink": "set concurrency", "autoscale": "set concurrency",
	"pool_restart": "deploy the module again",
}

// Control carries out the commands that Celery's producers broadcast to all workers. The zero value is ready for use.
type Control struct {
	mu       sync.RWMutex
	revoked  map[string]time.Time // by the names that nameOfID and namesOfStamps return
	onRevoke func(drivers.Revocation)
}

type command struct {
	Method      string          `json:"method"`
	Destination []string        `json:"destination"`
	Arguments   json.RawMessage `json:"arguments"`
}

type revokeArguments struct {
	TaskID    json.RawMessage            `json:"task_id"`
	Stamps    map[string]json.RawMessage `json:"headers"`
	Terminate bool                       `json:"terminate"`
}

// Hear carries out a command, or logs why it cannot. It returns the names of what the command has revoked, for Remember.
func (c *Control) Hear(body []byte, log *slog.Logger) (names []string) {
	var heard command
	var arguments revokeArguments
	err := json.Unmarshal(body, &heard)
	revokes := slices.Contains([]string{"revoke", "terminate", "revoke_by_stamped_headers"}, heard.Method)
	if err == nil && revokes {
		err = json.Unmarshal(heard.Arguments, &arguments)
	}
	if err != nil {
		log.Warn(`a control command of Celery cannot be read, and has no effect; its producer needs task_serializer = "json"`,
			slog.Any("error", err))
		return nil
	}
	if remedy := unsupported[heard.Method]; remedy != "" && len(heard.Destination) == 0 {
		log.Warn("a control command of Celery has no effect on a host; "+remedy, slog.String("command", heard.Method))
	}
	if !revokes {
		return nil
	}
	ids := textsOf(arguments.TaskID)
	names = namesOfStamps(arguments.Stamps)
	for _, id := range ids {
		names = append(names, nameOfID(id))
	}
	selected := map[string]time.Time{}
	now := time.Now()
	for _, name := range names {
		selected[name] = now
	}
	c.Remember(selected)
	c.mu.RLock()
	notify := c.onRevoke
	c.mu.RUnlock()
	if notify != nil {
		notify(drivers.Revocation{IDs: ids, Terminate: arguments.Terminate || heard.Method == "terminate",
			Selects: func(d *drivers.Delivery) bool { return isAmong(d, selected) }})
	}
	return names
}

// Remember adds revocations with their times. Beyond MaxRevoked and some slack, it forgets the oldest ones.
func (c *Control) Remember(revoked map[string]time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.revoked == nil {
		c.revoked = map[string]time.Time{}
	}
	for name, at := range revoked {
		if at.After(c.revoked[name]) {
			c.revoked[name] = at
		}
	}
	if len(c.revoked) <= MaxRevoked+MaxRevoked/10 { // the slack makes sorting rare
		return
	}
	byAge := slices.SortedFunc(maps.Keys(c.revoked), func(a, b string) int { return c.revoked[a].Compare(c.revoked[b]) })
	for _, name := range byAge[:len(byAge)-MaxRevoked] {
		delete(c.revoked, name)
	}
}

// Revoked implements a part of drivers.TaskControl.
func (c *Control) Revoked(d *drivers.Delivery) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return len(c.revoked) > 0 && isAmong(d, c.revoked)
}

// OnRevoke implements a part of drivers.TaskControl.
func (c *Control) OnRevoke(notify func(drivers.Revocation)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onRevoke = notify
}

func isAmong(d *drivers.Delivery, revoked map[string]time.Time) bool {
	names := append(namesOfStamps(stampsOf(d.Headers)), nameOfID(cmp.Or(first(d.Headers, ID), d.ID)))
	return slices.ContainsFunc(names, func(name string) bool {
		at, found := revoked[name]
		return found && d.EnqueuedAt.Before(at.Add(revokedFor))
	})
}

// stampsOf returns a task's stamps. They are in a header of their own, or among its Values.
func stampsOf(h drivers.Header) map[string]json.RawMessage {
	var values struct {
		Stamps map[string]json.RawMessage `json:"stamps"`
	}
	if json.Unmarshal([]byte(first(h, Values)), &values) == nil && values.Stamps != nil {
		return values.Stamps
	}
	if json.Unmarshal([]byte(first(h, "stamps")), &values.Stamps) != nil {
		return nil
	}
	return values.Stamps
}

func nameOfID(id string) string { return drivers.Shorten("id " + id) }

func namesOfStamps(stamps map[string]json.RawMessage) (names []string) {
	for stamp, values := range stamps {
		for _, value := range textsOf(values) {
			names = append(names, drivers.Shorten("stamp "+stamp+"="+value))
		}
	}
	return names
}

// textsOf returns the values of a list, or a single value, without the empty ones.
func textsOf(v json.RawMessage) (texts []string) {
	var list []json.RawMessage
	if json.Unmarshal(v, &list) != nil {
		list = []json.RawMessage{v}
	}
	for _, value := range list {
		if text := textOf(value); text != "" {
			texts = append(texts, text)
		}
	}
	return texts
}
