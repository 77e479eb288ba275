package engine

import (
	"cmp"
	"slices"
	"sync"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/wear"
)

// An instance that messages share has limits for what it holds at once. If messages leak, the instance is replaced before it
// reaches such a limit. If a message meets a limit all the same, and earlier work has used a part of that limit, the message
// is interrupted. Its next run gets a new instance, and the end of that run stands.

const (
	// maxExcused is after how many interruptions a message is to blame for every limit. Each host may excuse it once.
	maxExcused = 20
	// maxAwaited is how many excused messages a module remembers. Some never return, because another host has run them.
	maxAwaited = 1000
)

// holdings is what an instance knows about its own use of limits.
type holdings struct {
	tracker wear.Tracker
	list    []capability.Holding // is used again, so that a run allocates nothing
	worn    string               // why the instance must not serve another message, or ""
}

// measure lists what the instance holds. end is nil unless a message has just ended.
func (i *instance) measure(c *Call, end *abi.End) []capability.Holding {
	all := append(i.holdings.list[:0],
		capability.Holding{Name: "bytes of memory (memory)", Used: i.size(), Limit: i.m.cfg.Memory, Refused: i.memory.overLimit})
	all = i.files.disk.AppendHoldings(all)
	calls := &cmp.Or(i.own, c).run.calls
	for _, s := range calls.sessions {
		if keeper, ok := s.Session.(capability.Keeper); ok {
			all = keeper.AppendHoldings(all)
		}
	}
	if i.m.kind.Background { // other kinds drop /tmp and the open calls after each message
		all = i.files.current.AppendHoldings(all)
		all = calls.appendHoldings(all, end)
	}
	i.holdings.list = all
	return all
}

// appendHoldings lists the open calls. An SDK waits for room and does not fail, so a timeout counts as a refusal.
func (cs *calls) appendHoldings(all []capability.Holding, end *abi.End) []capability.Holding {
	failed := end != nil && (end.Cause == abi.Timeout || (cs.crowded && end.Outcome.Kind != abi.Success))
	cs.crowded = false
	for _, s := range cs.sessions {
		used := uint64(cs.countOpen(s.kind))
		limit := uint64(cmp.Or(s.kind.MaxOpen, abi.MaxOpenRequests))
		all = append(all, capability.Holding{Name: "open calls of " + s.kind.Name, Used: used, Limit: limit,
			Refused: failed && used >= limit, Passing: true})
	}
	return all
}

// noteHoldings precedes a message on an instance that messages share.
func (i *instance) noteHoldings(c *Call) {
	if i.runs == 0 && i.own == nil { // a worker instance has done this before its background work began
		i.holdings.tracker.Start(i.measure(c, nil))
	} else {
		i.holdings.tracker.Before(i.measure(c, nil))
	}
}

// judgeHoldings follows that message. It interrupts a message that has met a limit because of earlier work.
func (i *instance) judgeHoldings(c *Call, end *abi.End) {
	verdict := i.holdings.tracker.After(i.measure(c, end))
	i.holdings.worn = cmp.Or(i.holdings.worn, verdict.Worn)
	takenAway := end.Cause == abi.Interrupted || end.Cause == abi.LeaseLost || end.Cause == abi.Cancelled
	if !verdict.Inherited || takenAway || c.run.needsNew || c.Tally.Interruptions >= maxExcused {
		return
	}
	*end = abi.End{Cause: abi.Interrupted, Text: "the message runs again on a new instance: " + verdict.Worn}
	c.run.ending.interruption = byWear
	i.m.supply.excused.add(c.ID)
}

// noteWorn handles "run_worn", with which a guest says that it is near a limit of its own runtime. It returns the result
// of call_start.
func noteWorn(c *Call, why []byte) int32 {
	c.run.watchdog.charge(maxRefusal)
	if inst := c.run.instance; inst != nil && inst.m.kind.SharesMemory {
		inst.holdings.worn = inst.m.publishable(why, maxRefusal)
	}
	return noticeID
}

// excusedMessages has the ids of the messages whose next run needs a new instance, the oldest first.
type excusedMessages struct {
	mu  sync.Mutex
	ids []string
}

func (e *excusedMessages) add(id string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.ids) == maxAwaited {
		e.ids = e.ids[1:]
	}
	e.ids = append(e.ids, id)
}

// take reports whether a message was excused, and forgets that.
func (e *excusedMessages) take(id string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	i := slices.Index(e.ids, id)
	if i >= 0 {
		e.ids = slices.Delete(e.ids, i, i+1)
	}
	return i >= 0
}
