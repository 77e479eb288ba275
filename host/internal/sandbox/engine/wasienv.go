package engine

import (
	"encoding/binary"
	"strings"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
)

// wasiEnvFuncs replace functions of wazero that keep arguments and environment with the instance.
// Here both belong to the message, because an instance may serve many messages.
// clock_time_get is replaced to notice guests that read the clock while they start.
var wasiEnvFuncs = []hostFunc{
	{"args_sizes_get", []api.ValueType{i32, i32}, []api.ValueType{i32}, argsSizesGet},
	{"args_get", []api.ValueType{i32, i32}, []api.ValueType{i32}, argsGet},
	{"environ_sizes_get", []api.ValueType{i32, i32}, []api.ValueType{i32}, environSizesGet},
	{"environ_get", []api.ValueType{i32, i32}, []api.ValueType{i32}, environGet},
	{"clock_time_get", []api.ValueType{i32, i64, i32}, []api.ValueType{i32}, clockTimeGet},
}

// args returns the guest's arguments. The only one is the name of the job, without the NUL that an argument cannot hold.
func args(c *Call) []string { return []string{strings.ReplaceAll(c.job(), "\x00", "")} }

func argsSizesGet(c *Call, mod api.Module, stack []uint64) { stringSizes(mod, stack, args(c)) }
func argsGet(c *Call, mod api.Module, stack []uint64)      { stringsGet(c, mod, stack, args(c)) }
func environSizesGet(c *Call, mod api.Module, stack []uint64) {
	stringSizes(mod, stack, c.run.attributes.environment())
}
func environGet(c *Call, mod api.Module, stack []uint64) {
	stringsGet(c, mod, stack, c.run.attributes.environment())
}

// stringSizes writes the number of strings, and their total size with a NUL after each.
func stringSizes(mod api.Module, stack []uint64, list []string) {
	size := 0
	for _, s := range list {
		size += len(s) + 1
	}
	mem := mod.Memory()
	if !mem.WriteUint32Le(uint32(stack[0]), uint32(len(list))) || !mem.WriteUint32Le(uint32(stack[1]), uint32(size)) {
		fail(stack, errnoFault)
		return
	}
	fail(stack, errnoSuccess)
}

// stringsGet writes the strings one after another, and a pointer to each.
func stringsGet(c *Call, mod api.Module, stack []uint64, list []string) {
	mem := mod.Memory()
	pointers := uint64(uint32(stack[0]))
	at := uint64(uint32(stack[1]))
	for _, s := range list {
		b, ok := mem.Read(uint32(at), uint32(len(s)+1))
		if !ok || at>>32 != 0 || pointers>>32 != 0 || !mem.WriteUint32Le(uint32(pointers), uint32(at)) {
			fail(stack, errnoFault)
			return
		}
		b[copy(b, s)] = 0
		pointers += 4
		at += uint64(len(b))
	}
	c.run.watchdog.charge(int(at - uint64(uint32(stack[1]))))
	fail(stack, errnoSuccess)
}

func clockTimeGet(c *Call, mod api.Module, stack []uint64) {
	id := uint32(stack[0])
	if id != clockRealtime && id != clockMonotonic {
		fail(stack, errnoInval)
		return
	}
	b, ok := mod.Memory().Read(uint32(stack[2]), 8)
	if !ok {
		fail(stack, errnoFault)
		return
	}
	binary.LittleEndian.PutUint64(b, uint64(c.readClock(mod, id)))
	fail(stack, errnoSuccess)
}

// readClock gives the guest the time of clockRealtime or clockMonotonic, in ns, and notes if its start has asked.
func (c *Call) readClock(mod api.Module, id uint32) (now int64) {
	c.run.start.clock = c.run.start.clock || c.run.starting
	if id == clockRealtime {
		now = c.run.recording.walltime()
	} else {
		now = c.run.recording.monotonic()
	}
	if d := c.run.start.draws; d != nil {
		now = d.Clock(now, id == clockRealtime, c.run.m.program.goStack(mod))
	}
	return now
}

// fdClose closes a stream for the rest of the run, or cancels a request. Closing a request whose response was
// taken has no effect.
func fdClose(c *Call, _ api.Module, stack []uint64) {
	fd := uint32(stack[0])
	switch x := c.run.calls.find(fd); {
	case x != nil:
		c.run.calls.abandon(x)
	case c.run.streams.isOpen(fd):
		c.run.streams.close(fd)
	case fd <= fdStderr || fd > c.run.calls.lastID:
		fail(stack, errnoBadf)
		return
	}
	fail(stack, errnoSuccess)
}

// These constants describe the fields of fd_fdstat_get's record.
const (
	fdStatSize       = 24
	typeBlockDevice  = 1 // the type of the three streams; guests would take a character device for a terminal
	typeDirectory    = 3
	typeSocket       = 6
	flagNonblock     = 4
	rightsToAnything = 1<<30 - 1
)

// fdStat describes a stream or a request. It describes a request as a non-blocking socket, so that Go waits for it in
// poll_oneoff and lets other goroutines run. A guest that is starting may already ask about its first request.
func fdStat(c *Call, mod api.Module, stack []uint64) {
	fd := uint32(stack[0])
	kind := byte(typeBlockDevice)
	var flags byte
	if callBehind(c, fd) != nil || (c.run.starting && fd == fdStderr+1) {
		kind = typeSocket
		flags = flagNonblock
	} else if fd == tmpfs.Preopened {
		kind = typeDirectory
	} else if !c.run.streams.isOpen(fd) {
		fail(stack, errnoBadf)
		return
	}
	b, ok := mod.Memory().Read(uint32(stack[1]), fdStatSize)
	if !ok {
		fail(stack, errnoFault)
		return
	}
	clear(b)
	b[0] = kind
	b[2] = flags
	binary.LittleEndian.PutUint64(b[8:], rightsToAnything)
	binary.LittleEndian.PutUint64(b[16:], rightsToAnything) // the inherited rights, with which C libraries open files
	fail(stack, errnoSuccess)
}

// fdSetFlags refuses to make a stream non-blocking, and ignores all other flags.
func fdSetFlags(c *Call, mod api.Module, stack []uint64) {
	e := errnoSuccess
	if stack[1]&flagNonblock != 0 {
		e = errnoNosys
	}
	forStreams(e)(c, mod, stack)
}

func fdFileStat(_ *Call, mod api.Module, stack []uint64) {
	const size, kind, links = 64, 16, 24
	switch {
	case uint32(stack[0]) > fdStderr:
		fail(stack, errnoBadf)
	case !mod.Memory().Write(uint32(stack[1]), []byte{kind: typeBlockDevice, links: 1, size - 1: 0}):
		fail(stack, errnoFault)
	default:
		fail(stack, errnoSuccess)
	}
}
