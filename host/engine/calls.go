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

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
	"github.com/guesthand/guesthand/host/logkey"
)

// A call's way is the same for every capability: its session admits it, the tape notes it or knows the answer, the session
// makes it, and the guest accepts the answer.

// exchange is a call of a run. If the guest has only begun it, its id is a descriptor for WASI: poll_oneoff reports it as
// readable when the answer is there, and fd_close cancels it.
type exchange struct {
	tape.Exchange
	session  capability.Session
	author   author
	standIn  StandIn            // answers in place of the session; usually nil
	answer   Answer             // where its Answer points after a live call
	cancel   context.CancelFunc // nil unless it has a goroutine
	starved  bool               // the host had no memory for one of its bodies
	accepted bool
}

// calls is the part of a run that belongs to its calls.
type calls struct {
	sessions []session
	account  *linearMemory // counts what sessions hold; they end after the run has let go of its instance
	open     []*exchange
	answered chan *exchange       // gets each call that had a goroutine
	lastID   uint32               // the latest that the instance got, or 0
	waited   *capability.Exchange // by the latest call_wait
	stepper  capability.Stepper   // has made the latest Tentative call
	stoodIn  *exchange            // the latest one that the StandIn has answered in the run's goroutine

	computing *computing // nil until the guest needs it
}

type session struct {
	kind *capability.Kind
	capability.Session
}

// session returns a capability's part in the run.
func (c *Call) session(k *capability.Kind) capability.Session {
	for _, s := range c.run.sessions {
		if s.kind == k {
			return s.Session
		}
	}
	var run capability.Run = (*runner)(c)
	if c.run.worker != nil {
		run = workerRun{(*runner)(c)}
	}
	s := k.Begin(k, run, c.grant(k))
	c.run.sessions = append(c.run.sessions, session{k, s})
	return s
}

// admit returns the exchange for a call. If the call is refused, it has its Err.
func (c *Call) admit(k *capability.Kind, op *capability.Op, call capability.Call, open bool) *exchange {
	x := &exchange{session: c.session(k), author: c.takeAuthor()}
	x.Call, x.Kind, x.Op = call, k, op
	c.check()
	if c.standsIn(k, op) {
		x.standIn = c.StandIn
	}
	if c.sealed() && op.Optional {
		x.Err = capability.ErrSkipped
		return x
	}
	if c.sealed() && op.Effect != capability.Relays {
		x.Err = fmt.Errorf("%w while an instance starts", capability.ErrNotGranted)
		c.run.refusal = refusal{capability.ErrNotGranted.Error(), `only with instances = "worker" can a module do that while it starts`}
		return x
	}
	if op.Concurrent || op.Effect == capability.Deferred { // with a quick call, the guest may save its state and give way
		c.run.toldToStop = false
	}
	if most := cmp.Or(k.MaxOpen, abi.MaxOpenRequests); open && c.openLike(k) >= most {
		x.Err = fmt.Errorf("%w: a run can have %d requests at once; wait for one first", errTooManyOpen, most)
	} else if x.Err = x.session.Admit(&x.Exchange.Exchange); errors.Is(x.Err, capability.ErrNotGranted) && x.standIn != nil {
		x.Err = nil
	}
	if x.Err == nil && op.Optional && c.run.tape.Omits(&x.Call) {
		x.Err = capability.ErrSkipped
	}
	if x.Err != nil {
		c.tell(x)
		return x
	}
	if open || op.Concurrent { // journals contain ids, and another version of the guest may only begin this call
		c.run.lastID = max(c.run.lastID, fdStderr) + 1
		x.ID = c.run.lastID
	}
	return x
}

// openLike returns how many open calls count against the same limit as those of a capability.
func (c *Call) openLike(k *capability.Kind) (n int) {
	for _, x := range c.run.open {
		if x.Kind == k || x.Kind.MaxOpen == 0 && k.MaxOpen == 0 {
			n++
		}
	}
	return n
}

// standsIn reports whether the StandIn answers the calls of an Op.
func (c *Call) standsIn(k *capability.Kind, op *capability.Op) bool {
	return c.StandIn != nil && op.Taped() && c.StandIn.Has(k.Name)
}

// askStandIn returns the StandIn's answer. A guest that only asks again with a larger buffer does not use up another one.
func (c *Call) askStandIn(x *exchange) (Answer, error) {
	if !x.Op.Concurrent {
		last := c.run.stoodIn
		if c.run.stoodIn = x; last != nil && last.Cut && x.Op.Effect != capability.Writes && last.Same(&x.Call) {
			return last.answer, nil
		}
	}
	return x.standIn.Answer(x.Kind.Name, &x.Call)
}

// ask notes an admitted call, and reports whether it has to be made.
func (c *Call) ask(x *exchange) bool {
	if t := c.run.tape; t != nil && x.Op.Taped() {
		if x.Op.Tentative {
			c.run.stepper = x.session.(capability.Stepper)
		}
		t.Ask(&x.Exchange)
	}
	return !x.Replayed
}

// do makes an admitted call and waits for its answer. If the run ends meanwhile, do does not return.
func (c *Call) do(x *exchange) {
	if x.Op.Effect == capability.Deferred { // it never waits, so it needs no context, and the guest's turn goes on
		c.make(context.Background(), x)
		c.accept(x)
		return
	}
	if c.ask(x) {
		if x.Op.Concurrent {
			c.waits()
		}
		if c.make(c.context(), x); x.Err != nil { // if the end of the run is the cause, that is not the call's answer
			c.resume()
		}
	}
	c.accept(x)
	c.resume()
}

// make makes a call. It may run in its own goroutine.
func (c *Call) make(ctx context.Context, x *exchange) {
	x.Reserve = func(size int) bool {
		if x.starved = !c.run.account.holdBody(uint64(size)); !x.starved {
			x.Held += uint64(size)
		}
		return !x.starved
	}
	began := time.Now()
	if x.standIn != nil {
		x.answer, x.Err = c.askStandIn(x)
	} else {
		x.answer, x.Err = x.session.Do(ctx, &x.Exchange.Exchange)
	}
	if x.Took = time.Since(began); x.Err == nil {
		if x.Answer = &x.answer; x.Op.Received != nil {
			x.Op.Received(x.Answer)
		}
	}
	c.observe(x, began)
}

// start begins an admitted call. It returns when the call no longer needs the guest's memory.
func (c *Call) start(x *exchange) {
	switch {
	case !x.Op.Concurrent || x.Quick:
		c.do(x)
		x.Done = true
	case c.ask(x):
		c.makeAside(x)
	}
	c.run.open = append(c.run.open, x)
}

// makeAside makes a call in a goroutine, for which finishCall waits.
func (c *Call) makeAside(x *exchange) {
	if c.run.answered == nil {
		c.run.answered = make(chan *exchange, abi.MaxOpenRequests)
	}
	answered, copied := c.run.answered, make(chan struct{})
	x.Copied = sync.OnceFunc(func() { close(copied) })
	ctx, cancel := context.WithCancel(c.context())
	x.cancel = cancel
	go func() {
		defer func() {
			if p := recover(); p != nil { // a bug in the host, which Run would catch in the run's goroutine
				c.run.m.engine.logger.Error("request panicked",
					logkey.Job, c.run.m.cfg.Job, "panic", p, "stack", string(debug.Stack()))
				x.Answer, x.Err = nil, fmt.Errorf("%w: host error", capability.ErrUnavailable)
			}
			cancel()
			x.Copied() // a call that is refused has not done it
			answered <- x
		}()
		growStack(-1)
		c.make(ctx, x)
	}()
	<-copied
}

// growStack gives a new goroutine the stack that a request needs. The runtime copies a stack frame by frame, so that
// costs much less here than deep in net/http. With a negative index it does not touch the memory.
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
func (c *Call) accept(x *exchange) {
	if x.accepted {
		return
	}
	x.accepted = true
	if x.starved { // the guest would blame the other side, and a journal would repeat that
		c.starve()
	}
	if t := c.run.tape; t != nil && x.Op.Taped() {
		t.Answered(&x.Exchange)
	}
	c.tell(x)
}

// tell lets the session know what the guest gets. The guest gets only the code of an error, so the run keeps the cause.
func (c *Call) tell(x *exchange) {
	if x.Err != nil {
		if answer, why := x.Kind.Explain(x.Err); why != "" {
			c.run.refusal = refusal{answer, why}
		}
		switch r := x.Kind.RefusalOf(x.Err, c.grant(x.Kind) != nil); {
		case errors.Is(x.Err, errTooManyOpen):
		case x.Op.Piecewise: // the read of a connection serves whoever uses that next
			c.refused(r)
		default:
			c.refusedTo(x.author, r)
		}
	}
	if w := c.run.worker; w != nil && w.stopping {
		w.lastCall = time.Now()
	}
	x.session.Answered(&x.Exchange.Exchange)
}

// openCall returns the open call with the given id, or nil.
func (c *Call) openCall(id uint32) *exchange {
	for _, x := range c.run.open {
		if x.ID == id {
			return x
		}
	}
	return nil
}

// finishCall waits until an open call is over.
func (c *Call) finishCall(x *tape.Exchange) {
	for !x.Done && !x.Replayed {
		c.waits()
		(<-c.run.answered).Done = true
	}
	x.Done = true
}

// closeCall waits until a call is over, and removes it from the open ones.
func (c *Call) closeCall(x *exchange) {
	c.finishCall(&x.Exchange)
	c.run.open = slices.DeleteFunc(c.run.open, func(o *exchange) bool { return o == x })
}

// leave cancels a call whose answer the guest does not want.
func (c *Call) leave(x *exchange) {
	if x.cancel != nil {
		x.cancel()
	}
	c.closeCall(x)
	c.release(&x.Exchange.Exchange)
	if t := c.run.tape; t != nil && !x.accepted && x.Op.Taped() {
		t.Left(&x.Exchange)
	}
}

// release lets the run use the memory of an exchange for something else.
func (c *Call) release(x *capability.Exchange) {
	if x != nil && x.Held > 0 {
		c.run.account.dropBody(x.Held)
		x.Held = 0
	}
}

// finishWrites waits for the open calls that change something, because a success must not cut them off. If they
// outlast the run, it does not succeed.
func (c *Call) finishWrites() {
	for _, x := range c.run.open {
		if x.accepted || x.Replayed || x.Op.Effect != capability.Writes || !x.Op.Changes(&x.Call, c.run.m.cfg.Reads) {
			continue
		}
		if c.finishCall(&x.Exchange); x.Err == nil {
			continue
		}
		exited := c.run.ended // a command has, and check must be able to replace that end
		c.run.ended = false
		if x.starved {
			c.starve()
		}
		if c.stopCause() == "" && time.Until(c.run.deadline) <= 0 {
			c.abort(abi.Timeout, c.timeoutText()+"; the handler had returned, but its "+x.Name+" was not finished")
		}
		c.check()
		c.run.ended = exited
		x.accepted = true
		c.tell(x)
	}
}

// endCalls waits for the open calls at the end of a run, which has cancelled them.
func (c *Call) endCalls() {
	if p := c.run.computing; p != nil {
		p.Close()
		c.run.computing = nil
	}
	for len(c.run.open) > 0 {
		x := c.run.open[0]
		if c.closeCall(x); x.Err != nil && !x.accepted {
			x.Err = capability.ErrLeft
			c.tell(x)
		}
	}
}

// shortWait is how long a guest may sleep and still keep what others wait for.
const shortWait = 10 * time.Millisecond

// waits tells the sessions that the run is about to wait.
func (c *Call) waits() {
	for _, s := range c.run.sessions {
		if h, ok := s.Session.(capability.Holder); ok {
			h.Waits()
		}
	}
}

// endSessions tells the sessions how the guest has ended.
func (c *Call) endSessions(inst *instance, end *abi.End) {
	if c.run.m.reuse { // so that Kept tells sessions whether the memory lasts
		c.run.instance = inst
		defer func() { c.run.instance = nil }()
	}
	for _, s := range c.run.sessions {
		if h, ok := s.Session.(capability.Holder); ok && !h.Ends(end) && c.run.m.reuse {
			why := "a message has left calls of " + s.kind.Name + " unfinished"
			if spoiler, ok := h.(capability.Spoiler); ok {
				why = spoiler.Spoiled()
			}
			inst.spoil(why)
		}
	}
}

// poll waits until poll_oneoff has an event to report. It returns true if that is the earliest clock's.
func (c *Call) poll(p *tape.Poll) (due bool) {
	for len(c.run.answered) > 0 {
		(<-c.run.answered).Done = true
	}
	if w := c.run.worker; w != nil && w.awaitsBell(p) {
		return w.poll(p)
	}
	if p.Ready() {
		return false
	}
	if p.After == 0 {
		return true
	}
	if p.After < 0 || p.After >= shortWait {
		c.waits()
	}
	var clock <-chan time.Time
	if p.After > 0 {
		timer := time.NewTimer(p.After)
		defer timer.Stop()
		clock = timer.C
	}
	for !due && !p.Ready() {
		select {
		case x := <-c.run.answered:
			x.Done = true
		case <-clock:
			due = true
		case <-c.context().Done(): // calls have made it already; c.Done would start another timer
		}
		c.resume()
	}
	return due
}
