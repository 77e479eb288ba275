package engine

import (
	"encoding/binary"
	"fmt"
	"io"
	"runtime"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/durable/tape"
)

// wasiFuncs replace functions of wazero that would sleep past the deadline, discard what a guest writes, close
// the instance, or let one call with absurd arguments use all of the host's time or memory.
var wasiFuncs = []hostFunc{
	{"proc_exit", []api.ValueType{i32}, nil, procExit},
	{"poll_oneoff", []api.ValueType{i32, i32, i32, i32}, []api.ValueType{i32}, pollOneoff},
	{"sched_yield", nil, []api.ValueType{i32}, schedYield},
	{"random_get", []api.ValueType{i32, i32}, []api.ValueType{i32}, randomGet},
	{"fd_renumber", []api.ValueType{i32, i32}, []api.ValueType{i32}, fdRenumber},
}

// streamFuncs answer in place of tmpfs.FileFuncs for a descriptor that is not a file's.
var streamFuncs = map[string]func(*Call, api.Module, []uint64){
	"fd_read":               fdRead,
	"fd_write":              fdWrite,
	"fd_close":              fdClose,
	"fd_fdstat_get":         fdStat,
	"fd_fdstat_set_flags":   fdSetFlags,
	"fd_filestat_get":       fdFileStat,
	"fd_pread":              forStreams(errnoSpipe),
	"fd_pwrite":             forStreams(errnoSpipe),
	"fd_seek":               forStreams(errnoNosys),
	"fd_tell":               forStreams(errnoNosys),
	"fd_allocate":           forStreams(errnoNosys),
	"fd_filestat_set_size":  forStreams(errnoNosys),
	"fd_filestat_set_times": forStreams(errnoNotsup),
	"fd_readdir":            forStreams(errnoBadf),
	"fd_advise":             forStreams(errnoSuccess),
	"fd_sync":               forStreams(errnoSuccess),
	"fd_datasync":           forStreams(errnoSuccess),
}

// errno is an error number of WASI preview 1.
type errno int32

const (
	errnoSuccess errno = 0
	errnoBadf    errno = 8
	errnoFault   errno = 21
	errnoInval   errno = 28
	errnoIO      errno = 29
	errnoNosys   errno = 52
	errnoNotsup  errno = 58
	errnoSpipe   errno = 70
)

func fail(stack []uint64, e errno) { result(stack, int32(e)) }

// procExit ends the run. The meaning of the exit code depends on the dialect, not only on the number.
func procExit(c *Call, _ api.Module, stack []uint64) {
	code := uint32(stack[0])
	switch {
	case c.run.starting:
		c.abort(abi.Load, fmt.Sprintf("proc_exit(%d) while starting", code))
	case c.run.m.runsOnce():
		if t := c.run.tape; t != nil {
			t.CatchUp()
		}
		c.end(abi.End{Cause: abi.Returned, Outcome: abi.DecodeExit(code)})
	}
	what := "a native module"
	if c.run.m.dialect == Extism {
		what = "an Extism plug-in"
	}
	c.abort(abi.Exit, fmt.Sprintf("proc_exit(%d): %s returns its outcome from %s", code, what, c.run.m.entry))
}

func schedYield(c *Call, _ api.Module, stack []uint64) {
	c.check()
	runtime.Gosched()
	fail(stack, errnoSuccess)
}

// maxVectors is how many buffers or subscriptions one call may name, as on Linux.
const maxVectors = 1024

// randomStep is how many random bytes are made between checks of the deadline. Making a byte takes a hundred
// times as long as copying one.
const randomStep = 1 << 10

// randomGet fills the buffer in steps, so that a large one does not take longer than the deadline.
func randomGet(c *Call, mod api.Module, stack []uint64) {
	b, ok := mod.Memory().Read(uint32(stack[0]), uint32(stack[1]))
	if !ok {
		fail(stack, errnoFault)
		return
	}
	drawn := b
	for len(b) > 0 {
		n := min(len(b), randomStep)
		if _, err := io.ReadFull(c.run.tape.Random(), b[:n]); err != nil {
			fail(stack, errnoIO)
			return
		}
		b = b[n:]
		if len(b) > 0 {
			c.check()
		}
	}
	if d := c.run.drawing; d != nil {
		d.Drew(drawn, c.run.m.goStack(mod))
	}
	fail(stack, errnoSuccess)
}

const (
	fdStdin  = 0
	fdStdout = 1
	fdStderr = 2
)

// vectors calls do with each of the guest's buffers until do wants no more. It returns how many bytes do
// handled.
func vectors(mod api.Module, iovs, count uint64, do func(b []byte) (n int, more bool)) (uint32, errno) {
	if uint32(count) > maxVectors {
		return 0, errnoInval
	}
	list, ok := mod.Memory().Read(uint32(iovs), uint32(count)*8)
	if !ok {
		return 0, errnoFault
	}
	total := uint32(0)
	for more := true; more && len(list) > 0; list = list[8:] {
		b, ok := mod.Memory().Read(binary.LittleEndian.Uint32(list), binary.LittleEndian.Uint32(list[4:]))
		if !ok {
			return 0, errnoFault
		}
		var n int
		n, more = do(b)
		total += uint32(n)
	}
	return total, errnoSuccess
}

// fdRead gives a command the payload as stdin. For other modules stdin is empty.
func fdRead(c *Call, mod api.Module, stack []uint64) {
	c.check()
	if fd := uint32(stack[0]); fd != fdStdin || !c.hasOpen(fd) {
		fail(stack, errnoBadf)
		return
	}
	n, e := vectors(mod, stack[1], stack[2], func(b []byte) (int, bool) {
		if c.run.starting || c.run.m.dialect != Command {
			return 0, false
		}
		n := copy(b, c.Payload[c.run.stdin:])
		c.run.stdin += n
		return n, n == len(b)
	})
	finishVectors(mod, stack, n, e)
}

// fdWrite adds a command's stdout to its output. Everything else goes to the log.
func fdWrite(c *Call, mod api.Module, stack []uint64) {
	c.check()
	var write func(b []byte) (int, bool)
	switch fd := uint32(stack[0]); {
	case !c.hasOpen(fd) || fd == fdStdin:
		fail(stack, errnoBadf)
		return
	case fd == fdStdout:
		write = c.writeStdout
	default:
		write = func(b []byte) (int, bool) { c.run.log.Stderr(b); return len(b), true }
	}
	n, e := vectors(mod, stack[1], stack[2], write)
	finishVectors(mod, stack, n, e)
}

func (c *Call) writeStdout(b []byte) (int, bool) {
	if c.run.starting || c.run.m.dialect != Command {
		c.run.log.Stdout(b)
		return len(b), true
	}
	if limit := c.run.m.cfg.Result; len(b) > limit-len(c.run.output) {
		c.abort(abi.Limit, fmt.Sprintf("result limit of %s exceeded", sizeText(uint64(limit))))
	}
	c.run.output = append(c.run.output, b...)
	return len(b), true
}

func finishVectors(mod api.Module, stack []uint64, n uint32, e errno) {
	if e == errnoSuccess && !mod.Memory().WriteUint32Le(uint32(stack[3]), n) {
		e = errnoFault
	}
	fail(stack, e)
}

// forStreams returns a function that has one answer for the three streams.
func forStreams(e errno) func(*Call, api.Module, []uint64) {
	return func(_ *Call, _ api.Module, stack []uint64) {
		if uint32(stack[0]) > fdStderr {
			fail(stack, errnoBadf)
			return
		}
		fail(stack, e)
	}
}

// fdRenumber does nothing. wazero's own function would make a table as long as the given number.
func fdRenumber(_ *Call, _ api.Module, stack []uint64) {
	if !tmpfs.IsFile(uint32(stack[0])) && max(uint32(stack[0]), uint32(stack[1])) > fdStderr {
		fail(stack, errnoBadf)
		return
	}
	fail(stack, errnoNotsup)
}

// Sizes and tags of poll_oneoff's records.
const (
	subscriptionSize = 48
	eventSize        = 32
	eventClock       = 0
	eventFdRead      = 1
	eventFdWrite     = 2
	clockRealtime    = 0
	clockMonotonic   = 1
	flagAbsolute     = 1
)

// pollOneoff waits until the earliest clock subscription is due, or one of the guest's requests has its response.
// If the guest also asks for a stream, it does not wait, because streams are always ready. The deadline and a stop
// end the wait, and with it the run.
func pollOneoff(c *Call, mod api.Module, stack []uint64) {
	c.check()
	count := uint32(stack[2])
	if count == 0 || count > maxVectors {
		fail(stack, errnoInval)
		return
	}
	in, ok := mod.Memory().Read(uint32(stack[0]), count*subscriptionSize)
	out, ok2 := mod.Memory().Read(uint32(stack[1]), count*eventSize)
	if !ok || !ok2 {
		fail(stack, errnoFault)
		return
	}
	subs := make([]subscription, count)
	p := &tape.Poll{After: -1}
	for i := range subs {
		s := &subs[i]
		switch s.read(c, in[i*subscriptionSize:]); {
		case s.request != nil:
			p.Calls = append(p.Calls, &s.request.Exchange)
		case !s.isClock():
			p.Stream = true
		case p.After < 0 || s.wait < p.After:
			p.After = s.wait
		}
	}
	var due bool
	if t := c.run.tape; t != nil {
		due = t.Poll(p)
	} else {
		due = c.poll(p)
	}
	n := uint32(0)
	for _, s := range subs {
		if s.isClock() && due && s.wait <= p.After || s.ready() {
			s.write(out[n*eventSize:])
			n++
		}
	}
	if !mod.Memory().WriteUint32Le(uint32(stack[3]), n) {
		fail(stack, errnoFault)
		return
	}
	fail(stack, errnoSuccess)
}

// subscription is a subscription of poll_oneoff. All of them are read before events are written, because the
// guest may use the same memory for both.
type subscription struct {
	userdata uint64
	tag      byte
	errno    errno
	wait     time.Duration // of a clock
	request  *exchange     // nil for a stream
}

func (s subscription) isClock() bool { return s.tag == eventClock && s.errno == errnoSuccess }

// ready reports whether there is an event other than a clock's.
func (s subscription) ready() bool { return !s.isClock() && (s.request == nil || s.request.Done) }

func (s *subscription) read(c *Call, b []byte) {
	s.userdata = binary.LittleEndian.Uint64(b)
	s.tag = b[8]
	switch s.tag {
	case eventClock:
		clock := binary.LittleEndian.Uint32(b[16:])
		timeout := binary.LittleEndian.Uint64(b[24:])
		s.wait, s.errno = c.clockWait(clock, timeout, binary.LittleEndian.Uint16(b[40:])&flagAbsolute != 0)
	case eventFdRead, eventFdWrite:
		fd := binary.LittleEndian.Uint32(b[16:])
		if w := c.run.worker; w != nil && fd == bellID {
			s.request = &w.bell
		} else if s.request = c.openCall(fd); s.request == nil && fd > fdStderr && !tmpfs.IsFile(fd) {
			s.errno = errnoBadf
		}
	default:
		s.errno = errnoInval
	}
}

// clockWait returns the time until a clock subscription is due. Absolute times on the monotonic clock have the
// same zero as clock_time_get.
func (c *Call) clockWait(clock uint32, timeout uint64, absolute bool) (time.Duration, errno) {
	wait := int64(min(timeout, uint64(1<<63-1)))
	if absolute {
		switch clock {
		case clockRealtime:
			wait -= c.walltime()
		case clockMonotonic:
			wait -= c.nanotime()
		default:
			return 0, errnoNotsup
		}
	}
	return time.Duration(max(wait, 0)), errnoSuccess
}

func (s *subscription) write(b []byte) {
	clear(b[:eventSize])
	binary.LittleEndian.PutUint64(b, s.userdata)
	binary.LittleEndian.PutUint16(b[8:], uint16(s.errno))
	b[10] = s.tag
}

// clockStart is the zero of the guests' monotonic clock.
var clockStart = time.Now()

// nanotime is never 0, because Go guests treat that as a broken clock.
func nanotime() int64 { return int64(time.Since(clockStart)) + 1 }

// nanotime is the guest's monotonic clock. In an instance made from an image, the clock continues from the time
// of the image. So timers that were set during the start are due after the same time as in a newly started
// instance.
func (c *Call) nanotime() int64 {
	if t := c.run.tape; t != nil {
		return t.Monotonic()
	}
	return nanotime() - c.run.clockBehind
}

// walltime is the guest's clock, in Unix nanoseconds.
func (c *Call) walltime() int64 {
	if t := c.run.tape; t != nil {
		return t.Now()
	}
	return time.Now().UnixNano()
}
