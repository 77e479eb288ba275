package engine

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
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

// streamFuncs replace tmpfs.FileFuncs for a descriptor that belongs to a stream or an open call, and not to a file.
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
	case c.run.m.program.runsOnce():
		c.run.recording.catchUp()
		c.run.ending.abort(abi.End{Cause: abi.Returned, Outcome: abi.DecodeExit(code)})
	}
	what := "a native module"
	if c.run.m.program.dialect == Extism {
		what = "an Extism plug-in"
	}
	c.abort(abi.Exit, fmt.Sprintf("proc_exit(%d): %s returns its outcome from %s", code, what, c.run.m.program.entry))
}

func schedYield(c *Call, _ api.Module, stack []uint64) {
	c.run.watchdog.check()
	fail(stack, errnoSuccess)
}

// maxVectors is how many buffers or subscriptions one call may name, as on Linux.
const maxVectors = 1024

// randomStep is how many random bytes are made between checks of the deadline. Making a byte takes a hundred
// times as long as copying one.
const randomStep = 1 << 10

func randomGet(c *Call, mod api.Module, stack []uint64) {
	b, ok := mod.Memory().Read(uint32(stack[0]), uint32(stack[1]))
	if !ok {
		fail(stack, errnoFault)
		return
	}
	fail(stack, c.drawRandom(mod, b))
}

// drawRandom fills b for the guest, and notes if its start has asked. It works in steps, so that a large buffer does not take
// longer than the deadline.
func (c *Call) drawRandom(mod api.Module, b []byte) errno {
	drawn := b
	for len(b) > 0 {
		n := min(len(b), randomStep)
		if _, err := io.ReadFull(c.run.recording.random(), b[:n]); err != nil {
			return errnoIO
		}
		b = b[n:]
		if len(b) > 0 {
			c.run.watchdog.check()
		}
	}
	if d := c.run.start.draws; d != nil {
		d.Drew(drawn, c.run.m.program.goStack(mod))
	}
	return errnoSuccess
}

// vectors passes each of the guest's buffers to the function do, until that function wants no more. It returns how many
// bytes the function has handled.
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
	c.run.watchdog.check()
	if fd := uint32(stack[0]); fd != fdStdin || !c.run.streams.isOpen(fd) {
		fail(stack, errnoBadf)
		return
	}
	n, e := vectors(mod, stack[1], stack[2], c.run.streams.readStdin)
	finishVectors(mod, stack, n, e)
}

// fdWrite adds a command's stdout to its output. Everything else goes to the log.
func fdWrite(c *Call, mod api.Module, stack []uint64) {
	c.run.watchdog.check()
	var write func(b []byte) (int, bool)
	switch fd := uint32(stack[0]); {
	case !c.run.streams.isOpen(fd) || fd == fdStdin:
		fail(stack, errnoBadf)
		return
	case fd == fdStdout:
		write = c.run.streams.writeStdout
	default:
		write = c.run.streams.writeStderr
	}
	n, e := vectors(mod, stack[1], stack[2], write)
	finishVectors(mod, stack, n, e)
}

func finishVectors(mod api.Module, stack []uint64, n uint32, e errno) {
	if e == errnoSuccess && !mod.Memory().WriteUint32Le(uint32(stack[3]), n) {
		e = errnoFault
	}
	fail(stack, e)
}

// forStreams returns a host function that answers with e for stdin, stdout and stderr, and with EBADF for other descriptors.
func forStreams(e errno) func(*Call, api.Module, []uint64) {
	return func(_ *Call, _ api.Module, stack []uint64) {
		if uint32(stack[0]) > fdStderr {
			fail(stack, errnoBadf)
			return
		}
		fail(stack, e)
	}
}

// fdRenumber always fails. wazero's own function would allocate a table of descriptors as long as the given number.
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
	c.run.watchdog.check()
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
		s.read(c, in[i*subscriptionSize:])
		switch {
		case s.request != nil:
			p.Calls = append(p.Calls, &s.request.Exchange)
		case !s.isClock():
			p.Stream = true
		case p.After < 0 || s.wait < p.After:
			p.After = s.wait
		}
	}
	due := c.run.recording.poll(p)
	n := uint32(0)
	for _, s := range subs {
		if (s.isClock() && due && s.wait <= p.After) || s.ready() {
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

// subscription is a subscription of poll_oneoff. All subscriptions are read before events are written, because the
// guest may use the same memory for both.
type subscription struct {
	userdata uint64
	tag      byte
	errno    errno
	wait     time.Duration // until a clock's subscription is due
	request  *exchange     // the open call that the guest waits for; nil for a clock or a stream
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
		s.wait, s.errno = clockWait(c, clock, timeout, binary.LittleEndian.Uint16(b[40:])&flagAbsolute != 0)
	case eventFdRead, eventFdWrite:
		fd := binary.LittleEndian.Uint32(b[16:])
		s.request = callBehind(c, fd)
		if s.request == nil && fd > fdStderr && !tmpfs.IsFile(fd) {
			s.errno = errnoBadf
		}
	default:
		s.errno = errnoInval
	}
}

// callBehind returns the open call that a file descriptor stands for, or nil.
func callBehind(c *Call, fd uint32) *exchange {
	return cmp.Or(c.run.scope.descriptor(fd), c.run.calls.find(fd))
}

// clockWait returns the time until a clock subscription is due. Absolute times on the monotonic clock have the
// same zero as clock_time_get.
func clockWait(c *Call, clock uint32, timeout uint64, absolute bool) (time.Duration, errno) {
	wait := int64(min(timeout, uint64(1<<63-1)))
	if absolute {
		switch clock {
		case clockRealtime:
			wait -= c.run.recording.walltime()
		case clockMonotonic:
			wait -= c.run.recording.monotonic()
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
