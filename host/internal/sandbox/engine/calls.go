package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// calls makes a run's calls of capabilities. Every call takes the same steps: the capability's session admits the call, the
// recording notes it or already knows its answer, the session performs it, and the guest accepts the answer.
type calls struct {
	c        *Call
	sessions []session
	// memory is charged for the bodies that sessions hold. Sessions end after the run has given up its instance, so the
	// memory cannot be found through the instance.
	memory *linearMemory
	// account is nil unless the handler is a customer's. It is set before the first session begins.
	account *cputime.Account

	open     []*exchange    // the calls that the guest has begun and not yet waited for
	answered chan *exchange // receives each call whose goroutine has ended
	lastID   uint32         // the id of the instance's latest call, or 0
	undone   string         // why a success does not stand, because a write has failed unseen; or ""
	wrote    bool           // see Result.Wrote
	crowded  bool           // a call was refused because too many were open

	lastAnswer    time.Time            // when the guest last got an answer
	lastWaited    *capability.Exchange // the call of the latest call_wait
	lastByStandIn *exchange            // the latest call that the StandIn has answered in the run's goroutine

	// caller is the module that has called a capability's import, and importName is the name of that import.
	caller     api.Module
	importName string

	computing *computing // nil until the guest calls "compute"
}

// exchange is one call with its answer. While the call is open, its id is also a file descriptor for WASI: poll_oneoff
// reports the descriptor as readable when the answer has arrived, and fd_close cancels the call.
type exchange struct {
	tape.Exchange
	session  capability.Session
	author   author
	standIn  StandIn            // answers in place of the session; usually nil
	answer   Answer             // the field Answer points here after a live call
	cancel   context.CancelFunc // nil unless the call has a goroutine
	hostFull bool               // the host had no memory for the body of the call or of its answer
	accepted bool               // the guest has got the answer
}

// session is one capability's state in a run.
type session struct {
	kind *capability.Kind
	capability.Session
}

// session returns a capability's session, and begins the session when the run first needs it.
func (cs *calls) session(k *capability.Kind) capability.Session {
	for _, s := range cs.sessions {
		if s.kind == k {
			return s.Session
		}
	}
	if len(cs.sessions) == 0 {
		cs.account = cs.c.run.processor.openAccount()
	}
	s := k.Begin(k, cs.c.run.scope.capabilityRun(), cs.grant(k))
	cs.sessions = append(cs.sessions, session{k, s})
	return s
}

// admit returns the exchange for a new call. If the call is refused, the exchange's Err is set. open is true if the guest
// only begins the call, and waits for the answer later.
func (cs *calls) admit(k *capability.Kind, op *capability.Op, call capability.Call, open bool) *exchange {
	r := &cs.c.run
	x := &exchange{session: cs.session(k), author: r.refusals.takeAuthor()}
	x.Call = call
	x.Kind = k
	x.Op = op
	r.watchdog.check()
	if cs.usesStandIn(k, op) {
		x.standIn = cs.c.StandIn
	}
	if cs.c.isolated() && op.Optional {
		x.Err = capability.ErrSkipped
		return x
	}
	if cs.c.isolated() && op.Effect != capability.Relays {
		x.Err = fmt.Errorf("%w while an instance starts", capability.ErrNotGranted)
		r.refusals.explain(capability.ErrNotGranted.Error(), `only with instances = "worker" can a module do that while it starts`)
		return x
	}
	// A guest that was told to stop may still make quick calls, because it needs them to save its state.
	if op.Concurrent || op.Effect == capability.Deferred {
		r.output.toldToStop = false
	}
	x.Err = cs.permit(x, open)
	r.processor.resume() // the session may have paused it
	if x.Err != nil {
		cs.reportAnswer(x)
		return x
	}
	if op.Effect == capability.Writes && cs.c.hasMessage() {
		r.scope.message().run.calls.wrote = true
	}
	// Journals contain the ids. So a call gets an id even if this guest waits at once: another version of the guest may
	// only begin the same call.
	if open || op.Concurrent {
		cs.lastID = max(cs.lastID, fdStderr) + 1
		x.ID = cs.lastID
	}
	return x
}

// permit returns the error with which a call is refused or skipped, or nil.
func (cs *calls) permit(x *exchange, open bool) error {
	limit := cmp.Or(x.Kind.MaxOpen, abi.MaxOpenRequests)
	spare := 0
	if x.Op.Carries || x.Op.Effect == capability.Deferred { // adapters make these calls while the job's own requests are open
		spare = 1
	}
	if open && cs.countOpen(x.Kind) >= limit+spare {
		cs.crowded = true
		return fmt.Errorf("%w: a run can have %d requests at once; wait for one first", errTooManyOpen, limit)
	}
	err := x.session.Admit(&x.Exchange.Exchange)
	if errors.Is(err, capability.ErrNotGranted) && x.standIn != nil { // a stand-in needs no grant
		err = nil
	}
	if err == nil && x.Op.Optional && cs.c.run.recording.omits(x) {
		return capability.ErrSkipped
	}
	return err
}

// countOpen returns how many open calls count against a capability's limit. Capabilities without a limit of their own
// share one.
func (cs *calls) countOpen(k *capability.Kind) (n int) {
	for _, x := range cs.open {
		if x.Kind == k || (x.Kind.MaxOpen == 0 && k.MaxOpen == 0) {
			n++
		}
	}
	return n
}

// usesStandIn reports whether the StandIn answers the calls of an Op.
func (cs *calls) usesStandIn(k *capability.Kind, op *capability.Op) bool {
	return cs.c.StandIn != nil && op.Taped() && !op.Carries && cs.c.StandIn.Has(k.Name)
}

// askStandIn returns the StandIn's answer. A guest that only repeats a call with a larger buffer gets the previous answer
// again, so that the repetition does not use up the StandIn's next answer.
func (cs *calls) askStandIn(x *exchange) (Answer, error) {
	if !x.Op.Concurrent {
		last := cs.lastByStandIn
		cs.lastByStandIn = x
		if last != nil && last.Cut && x.Op.Effect != capability.Writes && last.Same(&x.Call) {
			return last.answer, nil
		}
	}
	return x.standIn.Answer(x.Kind.Name, &x.Call)
}

// do makes an admitted call and waits for its answer. If the run ends meanwhile, do does not return.
func (cs *calls) do(x *exchange) {
	r := &cs.c.run
	if x.Op.Effect == capability.Deferred { // such a call never waits, so it needs no context and no new time slice
		cs.perform(context.Background(), x)
		cs.accept(x)
		return
	}
	if r.recording.noteCall(x) {
		r.processor.pause()
		if x.Op.Concurrent {
			cs.announceWait()
		}
		cs.perform(r.scope.context(), x)
		if x.Err != nil { // if the end of the run has caused the error, the error must not become the call's answer
			r.watchdog.resume()
		}
	}
	cs.accept(x)
	r.watchdog.resume()
}

// perform lets the session or the StandIn answer a call. It may run in a goroutine of its own.
func (cs *calls) perform(ctx context.Context, x *exchange) {
	x.Reserve = func(size int) bool {
		x.hostFull = !cs.memory.holdBody(uint64(size))
		if !x.hostFull {
			x.Held += uint64(size)
		}
		return !x.hostFull
	}
	began := time.Now()
	size := len(x.Body)
	if x.standIn != nil {
		x.answer, x.Err = cs.askStandIn(x)
	} else {
		x.answer, x.Err = x.session.Do(ctx, &x.Exchange.Exchange)
	}
	x.Took = time.Since(began)
	if x.Err == nil {
		x.Answer = &x.answer
		if x.Op.Received != nil {
			x.Op.Received(x.Answer)
		}
	}
	if cs.account != nil {
		cs.account.Add(callCost + time.Duration(size+len(x.answer.Body))*byteCost)
	}
	cs.observe(x, began)
}

// A driver or net/http does most of a call's work, in goroutines that serve many runs. That work cannot be measured for one run,
// so a customer's call counts with about what the cheapest calls cost.
const (
	callCost = 50 * time.Microsecond
	byteCost = time.Nanosecond
)

// observe tells the observers in the run's Input about a call that was really made.
func (cs *calls) observe(x *exchange, began time.Time) {
	c := cs.c
	err := c.run.m.scrub.Err(x.Err) // the error may quote a server's answer, and spans show the error
	c.inputMu.RLock()
	defer c.inputMu.RUnlock()
	if c.Observer != nil && x.Op.Taped() {
		c.Observer.Called(x.Kind.Name, &x.Call, began, err)
	}
	notifyReleasedObserver(&c.Input, x, began, err)
}

// start begins an admitted call. It returns when the call no longer needs the guest's memory.
func (cs *calls) start(x *exchange) {
	switch {
	case !x.Op.Concurrent || x.Quick:
		cs.do(x)
		x.Done = true
	case cs.c.run.recording.noteCall(x):
		cs.performConcurrently(x)
	}
	cs.open = append(cs.open, x)
}

// performConcurrently performs a call in a new goroutine. await waits for that goroutine.
func (cs *calls) performConcurrently(x *exchange) {
	if cs.answered == nil {
		cs.answered = make(chan *exchange, abi.MaxOpenRequests)
	}
	m := cs.c.run.m
	answered := cs.answered
	copied := make(chan struct{})
	x.Copied = sync.OnceFunc(func() { close(copied) })
	ctx, cancel := context.WithCancel(cs.c.run.scope.context())
	x.cancel = cancel
	go func() {
		defer func() {
			if bug := recover(); bug != nil { // Module.Run only catches a panic of the run's own goroutine
				m.engine.logger.Error("request panicked", logkey.Job, m.cfg.Job, "panic", bug, "stack", string(debug.Stack()))
				x.Answer = nil
				x.Err = fmt.Errorf("%w: host error", capability.ErrUnavailable)
			}
			cancel()
			x.Copied() // a session that refuses the call has not called Copied
			answered <- x
		}()
		growStack(-1)
		cs.perform(ctx, x)
	}()
	cs.c.run.processor.pause()
	<-copied
	cs.c.run.processor.resume()
}

// growStack gives a new goroutine the stack that a request needs. The Go runtime copies a growing stack frame by frame, so
// growing costs much less here than deep in net/http. With a negative index, growStack does not touch the memory.
//
//go:noinline
func growStack(i int) byte {
	if i < 0 {
		return 0
	}
	var frame [5 << 10]byte
	return frame[i]
}

// accept gives the guest the answer to a call.
func (cs *calls) accept(x *exchange) {
	if x.accepted {
		return
	}
	x.accepted = true
	if x.hostFull { // the guest would blame the server for the error, and a journal would repeat the error in later runs
		cs.c.run.watchdog.abortHostFull()
	}
	cs.c.run.recording.noteAnswer(x)
	cs.reportAnswer(x)
	cs.c.run.processor.resume() // the tape or the session may have paused it
}

// reportAnswer tells the session which answer the guest gets. The guest gets only the code of an error, so reportAnswer
// keeps the cause for the run's error text.
func (cs *calls) reportAnswer(x *exchange) {
	if x.Err != nil {
		cs.c.run.refusals.noteFailedCall(x, cs.grant(x.Kind) != nil)
	}
	cs.lastAnswer = clock.now()
	x.session.Answered(&x.Exchange.Exchange)
}

// find returns the open call with the given id, or nil.
func (cs *calls) find(id uint32) *exchange {
	for _, x := range cs.open {
		if x.ID == id {
			return x
		}
	}
	return nil
}

// await waits until an open call has its answer.
func (cs *calls) await(x *tape.Exchange) {
	for !x.Done && !x.Replayed {
		cs.c.run.processor.pause()
		cs.announceWait()
		(<-cs.answered).Done = true
		cs.c.run.processor.resume()
	}
	x.Done = true
}

// close waits until a call has its answer, and removes the call from the open calls.
func (cs *calls) close(x *exchange) {
	cs.await(&x.Exchange)
	cs.open = slices.DeleteFunc(cs.open, func(o *exchange) bool { return o == x })
}

// abandon cancels a call whose answer the guest does not want.
func (cs *calls) abandon(x *exchange) {
	if x.cancel != nil {
		x.cancel()
	}
	cs.close(x)
	cs.releaseBodies(&x.Exchange.Exchange)
	if !x.accepted {
		cs.c.run.recording.noteAbandoned(x)
	}
}

// releaseBodies lets the run use the memory that a call has held for something else. x may be nil.
func (cs *calls) releaseBodies(x *capability.Exchange) {
	if x != nil && x.Held > 0 {
		cs.memory.dropBody(x.Held)
		x.Held = 0
	}
}

// writes reports whether a call may change something outside. reads is Config.Reads.
func (x *exchange) writes(reads []string) bool {
	return x.Op.Effect == capability.Writes && x.Op.Changes(&x.Call, reads)
}

// closeAll waits for the open calls at the end of a run. The end of the run's context has already cancelled them.
func (cs *calls) closeAll() {
	if cs.computing != nil {
		cs.computing.Close()
		cs.computing = nil
	}
	for len(cs.open) > 0 {
		x := cs.open[0]
		cs.close(x)
		if x.Err != nil && !x.accepted {
			x.Err = capability.ErrLeft
			cs.reportAnswer(x)
		}
	}
}

// shortWait is how long a guest may sleep without giving up shared resources, such as a database connection.
const shortWait = 10 * time.Millisecond

// announceWait tells the sessions that the run is about to wait, so that they can give up shared resources meanwhile.
func (cs *calls) announceWait() {
	for _, s := range cs.sessions {
		if h, ok := s.Session.(capability.Holder); ok {
			h.Waits()
		}
	}
}

// endSessions tells the sessions how the guest has ended. A session may change the end.
func (cs *calls) endSessions(inst *instance, end *abi.End) {
	if len(cs.sessions) == 0 {
		return
	}
	cs.c.run.processor.pause() // a session may have to wait for its server
	defer cs.c.run.processor.resume()
	sharesMemory := inst.m.kind.SharesMemory
	if sharesMemory { // capabilityRun.Kept needs the instance, to tell the sessions that the guest's memory lasts
		cs.c.run.instance = inst
		defer func() { cs.c.run.instance = nil }()
	}
	for _, s := range cs.sessions {
		h, ok := s.Session.(capability.Holder)
		if !ok || h.Ends(end) || !sharesMemory {
			continue
		}
		why := "a message has left calls of " + s.kind.Name + " unfinished"
		if spoiler, ok := h.(capability.Spoiler); ok {
			why = spoiler.Spoiled()
		}
		inst.noteLeftover(why)
	}
}

// collectAnswers marks the calls whose goroutines have ended as done, without waiting.
func (cs *calls) collectAnswers() {
	for len(cs.answered) > 0 {
		(<-cs.answered).Done = true
	}
}

// poll waits until poll_oneoff has an event to report. It returns true if the event is the earliest timer.
func (cs *calls) poll(p *tape.Poll) (timerDue bool) {
	cs.collectAnswers()
	if p.Ready() {
		return false
	}
	if p.After == 0 {
		return true
	}
	cs.c.run.processor.pause()
	if p.After < 0 || p.After >= shortWait {
		cs.announceWait()
	}
	var due <-chan time.Time
	if p.After > 0 {
		timer := time.NewTimer(p.After)
		defer timer.Stop()
		due = timer.C
	}
	for !timerDue && !p.Ready() {
		cs.c.run.processor.pause()
		select {
		case x := <-cs.answered:
			x.Done = true
		case <-due:
			timerDue = true
		case <-cs.c.run.scope.context().Done(): // open calls have made this context already; Call.Done would add a timer
		}
		cs.c.run.watchdog.resume()
	}
	return timerDue
}
