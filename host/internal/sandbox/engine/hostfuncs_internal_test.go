package engine

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/extismmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/inner"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// pluginRun is an openRun with an Extism kernel.
type pluginRun struct {
	*openRun
	k *kernel
}

func beginPluginRun(t *testing.T, cfg Config, in Input) pluginRun {
	r := beginRun(t, cfg, in)
	r.inst.kernel = &kernel{Memory: extismmem.New(r.inst.memory, r.run.m.cfg.Memory)}
	r.run.kernel = r.inst.kernel
	r.run.kernel.begin(true, len(in.Payload))
	return pluginRun{r, r.run.kernel}
}

func (r pluginRun) call(f func(*Call, api.Module, []uint64), args ...uint64) uint64 {
	stack := append(args, 99)
	f(r.Call, r.inst.mod, stack)
	return stack[0]
}

func (r pluginRun) put(text string) uint64 { return r.k.give(r.Call, []byte(text)) }

func TestKernelForgetsAMessage(t *testing.T) {
	r := beginPluginRun(t, Config{}, Input{})
	k := r.k
	checktest.Same(t, "blank() at first", k.blank(), true)
	at := r.put("from the start")
	checktest.Same(t, "blank() with a block", k.blank(), false)
	*k = kernel{Memory: k.Memory, input: 1, inputLength: 1, inputMade: true, output: 1, outputSize: 1, failure: 1, status: 1}
	k.begin(true, 5)
	checktest.Same(t, "the fields after begin", fmt.Sprint(k.input, k.inputLength, k.inputMade, k.output, k.outputSize, k.failure, k.status), "0 5 false 0 0 0 0")
	checktest.Same(t, "the start's block in the first message", k.Length(at), 14)
	r.call(extismVarSet, r.put("name"), r.put("value"))
	r.call(extismReset)
	checktest.Same(t, "Blank() and blank() with a variable", fmt.Sprint(k.Blank(), k.blank()), "true false")
	r.put("block")
	k.restart()
	checktest.Same(t, "blank() and Reserved after restart", fmt.Sprint(k.blank(), k.Reserved), "true 0")
	k.failure = 1
	checktest.Same(t, "blank() with an error", k.blank(), false)
}

func TestKernelInputAndOutput(t *testing.T) {
	r := beginPluginRun(t, Config{Result: 4}, Input{Payload: []byte("123456789")})
	input := func() string { return string(r.k.inputBytes(r.Call)) }
	block := r.put("other")
	r.run.starting = true
	r.call(extismInputSet, block, 2)
	r.call(extismOutputSet, block, 2)
	checktest.Same(t, "input and output in a start", fmt.Sprint(r.call(extismInputLength), r.call(extismInputOffset), r.call(extismOutputLength)), "0 0 0")
	r.run.starting = false
	r.call(extismFree, 0)
	checktest.Same(t, "input_load_u8", fmt.Sprint(r.call(extismInputLoad8, 8), r.call(extismInputLoad8, 9)), "57 0")
	checktest.Same(t, "input_load_u64", fmt.Sprintf("%x %x %x", r.call(extismInputLoad64, 1), r.call(extismInputLoad64, 7), r.call(extismInputLoad64, 9)),
		"3938373635343332 3938 0")
	at := r.call(extismInputOffset)
	checktest.Same(t, "the second input_offset", r.call(extismInputOffset), at)
	checktest.Same(t, "the input's block", string(r.k.Block(at)), "123456789")
	r.call(extismFree, at)
	checktest.Same(t, "the input and its block after free", fmt.Sprintf("%q %d", input(), r.call(extismLength, at)), `"" 0`)
	r.k.inputMade = false
	r.call(extismInputSet, block, 3)
	r.call(extismInputSet, 1<<30, 3)
	checktest.Same(t, "the input after input_set", input(), "oth")
	r.call(extismStore8, block, 'O')
	checktest.Same(t, "load_u8", fmt.Sprint(r.call(extismLoad8, block), r.call(extismLoad8, 1<<30)), "79 0")
	checktest.Same(t, "memory_bytes", r.call(extismMemoryBytes), pageSize)

	r.call(extismOutputSet, block, 4)
	r.call(extismOutputSet, 1<<30, 1)
	r.wantAbort(abi.Limit, "result limit of 4", func() { r.call(extismOutputSet, block, 5) })
	r.call(extismErrorSet, block)
	r.call(extismErrorSet, 1<<30)
	checktest.Same(t, "output_offset and error_get", fmt.Sprint(r.call(extismOutputOffset), r.call(extismErrorGet)), fmt.Sprint(block, block))
	r.k.collect(r.Call)
	checktest.Same(t, "result and error", string(r.run.output.result)+" "+r.run.output.errorText, "Othe Other")
	r.call(extismErrorSet, 0)
	checktest.Same(t, "error_get after error_set(0)", r.call(extismErrorGet), 0)
	r.call(extismOutputSet, block, 0)
	r.k.collect(r.Call)
	checktest.Same(t, "the result after an empty output", string(r.run.output.result), "Othe")
}

func TestKernelVariablesAndBlocks(t *testing.T) {
	r := beginPluginRun(t, Config{}, Input{ID: "m1", StandIn: &countingStandIn{calls: 200}})
	k := r.k
	name := r.put("name")
	value := r.put("value")
	r.call(extismVarSet, name, value)
	checktest.Same(t, "Reserved and both blocks after var_set", fmt.Sprint(k.Reserved, k.Length(name), k.Length(value)), "73 0 0")
	r.call(extismVarSet, r.put("name"), r.put("v"))
	checktest.Same(t, "Reserved after a second var_set", k.Reserved, varCost+5)
	checktest.Same(t, "var_get", string(k.Block(r.call(extismVarGet, r.put("name")))), "v")
	r.call(extismVarSet, r.put("name"), 0)
	name = r.put("name")
	checktest.Same(t, "var_get, its block and Reserved after a deletion", fmt.Sprint(r.call(extismVarGet, name), k.Length(name), k.Reserved), "0 0 0")
	r.wantAbort(abi.Limit, varsText, func() { r.call(extismVarSet, k.Alloc(maxVars+1), 0) })
	r.wantAbort(abi.Limit, varsText, func() { r.call(extismVarSet, r.put("n"), k.Alloc(maxVars-varCost)) })
	r.wantAbort(abi.Trap, "trap: out of bounds memory access in var_get", func() { r.call(extismVarGet, 1<<30) })

	checktest.Same(t, "config_get of an attribute", string(k.Block(r.call(extismConfigGet, r.put("id")))), "m1")
	checktest.Same(t, "config_get of an unknown name", r.call(extismConfigGet, r.put("other")), 0)
	text := r.put("a line")
	r.call(extismLog(slog.LevelWarn), text)
	checktest.Same(t, "the block after log_warn", k.Length(text), 0)
	checktest.Same(t, "get_log_level", r.call(extismLogLevel), 2)

	request := r.put(`{"url":"http://127.0.0.1/","method":"POST"}`)
	body := r.put("body")
	r.call(extismRequest, request, body)
	checktest.Same(t, "the status and both blocks after a request", fmt.Sprint(k.status, k.Length(request), k.Length(body)), "201 0 0")
	r.wantAbort(abi.Trap, "http_request: ", func() { r.call(extismRequest, r.put("not JSON"), 0) })
	checktest.Same(t, "the status after a failed request", k.status, 0)

	name = r.put("name")
	value = r.put("value")
	r.inst.memory.limit = r.inst.size()
	r.wantAbort(abi.Memory, "memory limit of", func() { r.call(extismVarSet, name, value) })
	r.wantAbort(abi.Memory, "memory limit of", func() { r.put(strings.Repeat("x", 4*maxVars)) })
}

func TestLimitsOfNativeFunctions(t *testing.T) {
	r := beginRun(t, Config{Result: 1 << 10}, Input{})
	checktest.Same(t, "result_write up to the limit", r.host(resultWrite, 8, 1<<10), 0)
	checktest.Same(t, "result_write beyond it", r.host(resultWrite, 8, 1), abi.ErrTooLarge)
	checktest.Same(t, "the explanation", r.run.refusals.latest, explanation{tooLarge, "the limit of result is 1 KiB"})
	checktest.Same(t, "state_write up to the limit", r.host(stateWrite, 8, abi.MaxState), 0)
	checktest.Same(t, "state_write beyond it", r.host(stateWrite, 8, abi.MaxState+1), abi.ErrTooLarge)
	checktest.Same(t, "the explanation", r.run.refusals.latest, explanation{tooLarge, "a state has at most " + sizeText(abi.MaxState)})
	checktest.Same(t, "error_write", r.host(errorWrite, "text"), 0)
	checktest.Same(t, "cutText within a character", cutText([]byte("aé"), 2), "a")
	checktest.Same(t, "a string before the memory", assemblyScriptString(r.inst.mod, 3), "")
	stack := []uint64{99, 99, 99}
	hashBlocks(r.Call, r.inst.mod, stack)
	checktest.Same(t, "the result for an unknown hash", stack[0], 0)
}

func TestRecordsThatWASIWrites(t *testing.T) {
	r := beginRun(t, Config{Job: "job"}, Input{})
	mem := r.inst.guest
	written := func(size uint32, name string, args ...any) string {
		mem.Write(answerAt, bytes.Repeat([]byte{0xee}, 100))
		checktest.Same(t, name, r.wasi(name, args...), errnoSuccess)
		b, _ := mem.Read(answerAt, size)
		return fmt.Sprintf("%x", b)
	}
	const rights = "ffffff3f00000000ffffff3f00000000"
	const socket = "0600040000000000" + rights
	stat := func(fd uint32) string { return written(fdStatSize, "fd_fdstat_get", int(fd), answerAt) }
	checktest.Same(t, "the record of a stream", stat(fdStdout), "0100000000000000"+rights)
	checktest.Same(t, "the record of the root", stat(tmpfs.Preopened), "0300000000000000"+rights)
	r.run.starting = true
	checktest.Same(t, "the record of a start's first call", stat(fdStderr+1), socket)
	r.run.starting = false
	id := newTimedSession().begin(r, opQuickRead, OutsideCall{}).ID
	checktest.Same(t, "the record of a call", stat(id), socket)
	checktest.Same(t, "args_sizes_get", written(8, "args_sizes_get", answerAt, answerAt+4), "0100000004000000")
	checktest.Same(t, "args_get", written(9, "args_get", answerAt, answerAt+4), "048000006a6f6200ee")

	// The subscriptions are two timers and the call, which already has its answer.
	for i, timeout := range []time.Duration{time.Hour, 0, 0} {
		at := uint32(64 + i*subscriptionSize)
		mem.WriteUint64Le(at, uint64(i+1))
		mem.WriteUint64Le(at+24, uint64(timeout))
	}
	mem.WriteByte(64+2*subscriptionSize+8, eventFdRead)
	mem.WriteUint32Le(64+2*subscriptionSize+16, id)
	zeros := strings.Repeat("00", eventSize-11)
	checktest.Same(t, "the events of two timers", written(4+eventSize, "poll_oneoff", 64, answerAt+4, 2, answerAt), "01000000"+"0200000000000000000000"+zeros)
	checktest.Same(t, "the events with a call", written(4+eventSize, "poll_oneoff", 64, answerAt+4, 3, answerAt), "01000000"+"0300000000000000000001"+zeros)
	mem.WriteUint32Le(64+2*subscriptionSize+16, fdStdin)
	checktest.Same(t, "the events with a stream", written(4+eventSize, "poll_oneoff", 64, answerAt+4, 3, answerAt), "01000000"+"0300000000000000000001"+zeros)

	r.Replay = &Record{Began: 1000}
	r.run.recording.begin()
	checktest.Same(t, "the wall clock", written(8, "clock_time_get", clockRealtime, 0, answerAt), "e803000000000000")
	checktest.Same(t, "the monotonic clock", written(8, "clock_time_get", clockMonotonic, 0, answerAt), "0100000000000000")
	checktest.Same(t, "an absolute wall time", fmt.Sprint(clockWait(r.Call, clockRealtime, 1500, true)), "500ns 0")
	checktest.Same(t, "an absolute monotonic time", fmt.Sprint(clockWait(r.Call, clockMonotonic, 501, true)), "500ns 0")
}

func TestWASIFunctionsNoticeAStop(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	r.Stop(abi.Cancelled)
	for name, call := range map[string]func(){
		"sched_yield":       func() { r.wasi("sched_yield", 0) },
		"fd_read":           func() { r.wasi("fd_read", fdStdin, 0, 0, answerAt) },
		"fd_write":          func() { r.wasi("fd_write", fdStdout, 0, 0, answerAt) },
		"poll_oneoff":       func() { r.wasi("poll_oneoff", 0, 0, 0, answerAt) },
		"path_open":         func() { r.wasi("path_open", int(tmpfs.Preopened), 0, "tmp", 0, 0, 0, 0, answerAt) },
		"run_sync":          func() { r.host(callStart, "run_sync", "", "", 0) },
		"an inner module":   (*innerRun)(r.Call).Yield,
		"a tape's wait":     (*tapeRun)(r.Call).Resume,
		"a session's bytes": func() { (*capabilityRun)(r.Call).Charge(costlyBytes + 1) },
	} {
		catchAbort(call)
		checktest.Same(t, "the end after "+name, r.run.ending.forcedEnd.Cause, abi.Cancelled)
		r.run.ending.endState = endState{}
	}
}

func TestStreamsByDialect(t *testing.T) {
	r := beginRun(t, Config{Result: 3}, Input{Payload: []byte("abc")})
	s := &r.run.streams
	two := make([]byte, 2)
	checktest.Same(t, "stdin of a native module", fmt.Sprint(s.readStdin(two)), "0 false")
	checktest.Same(t, "its stdout", fmt.Sprint(s.writeStdout([]byte("out\n"))), "4 true")
	checktest.Same(t, "its stderr", fmt.Sprint(s.writeStderr([]byte("err\n"))), "4 true")
	checktest.Same(t, "its log", r.run.log.Tail(""), "INFO out\nINFO err")
	r.run.m.program.dialect = Command
	checktest.Same(t, "the first read of a command", fmt.Sprint(s.readStdin(two)), "2 true")
	checktest.Same(t, "the second read", fmt.Sprint(s.readStdin(two)), "1 false")
	checktest.Same(t, "its stdout", fmt.Sprint(s.writeStdout([]byte("out"))), "3 true")
	r.wantAbort(abi.Limit, "result limit of 3", func() { s.writeStdout(two[:1]) })
	r.run.starting = true
	checktest.Same(t, "carryMessage() in a start", s.carryMessage(), false)
	r.wasi("fd_close", fdStdin)
	checktest.Same(t, "fd_read after fd_close", r.wasi("fd_read", fdStdin, 0, 0, answerAt), errnoBadf)
}

func TestDescriptorsOfTheNextMessage(t *testing.T) {
	const create, write = 1, 1 << 6
	open := func(r *openRun, path string) uint32 {
		checktest.Same(t, "path_open of "+path, r.wasi("path_open", int(tmpfs.Preopened), 0, path, create, write, 0, 0, answerAt), errnoSuccess)
		fd, _ := r.inst.guest.ReadUint32Le(answerAt)
		return fd
	}
	for instances, step := range map[Instances]uint32{Fresh: 0, Reuse: 1} {
		grants := map[string]drivers.Settings{folders.Key: {"write": []string{"/out=" + t.TempDir()}}}
		r := beginRun(t, Config{Instances: instances, Grants: grants}, Input{})
		f := &r.inst.files
		first := open(r, "tmp/a")
		checktest.Same(t, "discardChanges()", f.discardChanges(), true)
		checktest.Same(t, "the bytes of files afterwards", r.inst.memory.files, 0)
		checktest.Same(t, "the next descriptor of "+string(instances), open(r, "tmp/b"), first+step)
		f.discardChanges()
		r.inst.snapshot = &snapshot{lastFD: first + 1}
		fd := open(r, "out/c")
		r.inst.snapshot = nil
		checktest.Same(t, "the descriptor after an image of "+string(instances), fd, first+2)
		checktest.Same(t, "fd_renumber of a file", r.wasi("fd_renumber", int(fd), fdStdout), errnoNotsup)
		checktest.Same(t, "run_sync of another descriptor", r.host(callStart, "run_sync", "", "", int(first)), noticeID)

		(*filesOwner)(r.Call).Refused("answer", "why")
		checktest.Same(t, "the state after a refusal that is no limit", r.run.refusals.refusalState, refusalState{latest: explanation{"answer", "why"}})
		r.inst.warnOfDisk(nil)
		r.inst.warnOfDisk(errors.New("disk full"))
		checktest.Same(t, "the warnings", strings.Count(r.log.String(), "could not close a handler's file"), 1)
	}
}

func TestComputingGivesMemoryBack(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	r.host(callStart, "compute", "digest md5 ", "abc", 0)
	p := r.run.calls.computing
	r.host(callStart, "compute", "digest md5 ", "abc", 0)
	checktest.Same(t, "the state for a second computation", r.run.calls.computing, p)
	p.Hold(5000)
	r.host(callWait, computeID, answerAt, 16)
	checktest.Same(t, "the bytes held after the answer", r.inst.memory.bodies, 0)
	r.run.starting = true
	p.Hold(5000)
	checktest.Same(t, "the bytes held in a start", r.inst.memory.bodies, 0)
	r.host(callStart, "compute", "digest md5 ", "abc", 0)
	r.Stop(abi.Cancelled)
	r.wantAbort(abi.Cancelled, "", func() { r.host(callStart, "compute", "digest md5 ", "abc", 0) })
	checktest.Same(t, "the answer after an aborted computation", len(p.answer), 0)
	r.finish()
	checktest.Same(t, "the state after the run", r.run.calls.computing, nil)
}

func TestInstanceKeepsItsInnerModules(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	call := func() { innerCall(r.Call, r.inst.mod, 0, answerAt, inner.FrameSize) }
	catchAbort(call)
	set := r.run.siblings()
	checktest.Same(t, "whether the first call makes a set", set != nil, true)
	catchAbort(call)
	checktest.Same(t, "the set after a second call", r.run.siblings(), set)
	for _, forced := range []bool{false, true} {
		r.run.ending.endState = endState{forced: forced}
		catchAbort(func() { (*innerRun)(r.Call).Fail(errors.New("wasm error: unreachable")) })
		checktest.Same(t, fmt.Sprint("Unreachable with forced = ", forced), r.run.ending.trap.Unreachable, !forced)
	}
	checktest.Same(t, "setSide() of a message", r.run.scope.setSide(capability.ForMessage), false)
}

func TestWhoClosesFilesInFolders(t *testing.T) {
	const read = 1 << 1
	for _, tc := range []struct {
		name   string
		step   func(r *openRun)
		closed bool
	}{
		{"the end of a message", func(r *openRun) { r.inst.leaveDisk(new(abi.End)) }, true},
		{"the end of the instance", func(r *openRun) { r.inst.closeDisk() }, true},
		{"the end of a started instance", closeAfterStart(false, nil), true},
		{"the end of an image's first instance", closeAfterStart(true, nil), false},
		{"the end of an instance from an image", closeAfterStart(false, new(snapshot)), false},
	} {
		path := filepath.Join(t.TempDir(), "a")
		checktest.Same(t, "WriteFile()", os.WriteFile(path, nil, 0o600), nil)
		r := beginRun(t, Config{Grants: map[string]drivers.Settings{folders.Key: {"read": []string{"/in=" + filepath.Dir(path)}}}}, Input{})
		checktest.Same(t, "path_open", r.wasi("path_open", int(tmpfs.Preopened), 0, "in/a", 0, read, 0, 0, answerAt), errnoSuccess)
		fd, _ := r.inst.guest.ReadUint32Le(answerAt)
		disk := r.inst.files.disk
		tc.step(r)
		checktest.Same(t, "Remove()", os.Remove(path), nil)
		_, err := disk.Files[fd].Stat() // opens a closed file again
		checktest.Same(t, "whether the file is closed after "+tc.name, err != nil, tc.closed)

		checktest.Same(t, "Close()", disk.Close(), nil)
		r.inst.files.disk = disk
		checktest.Same(t, "run_sync of a lost file", syncFile(r.Call, fd), abi.ErrUnavailable)
		r.Replay = &Record{}
		checktest.Same(t, "run_sync in a replay", syncFile(r.Call, fd), noticeID)
	}
}

// closeAfterStart returns a step that makes the current files those of the start, and then closes the instance's files.
func closeAfterStart(inImage bool, from *snapshot) func(*openRun) {
	return func(r *openRun) {
		r.inst.files = files{memory: r.inst.memory, started: r.inst.files.current, inImage: inImage}
		r.inst.snapshot = from
		r.inst.closeDisk()
		r.inst.snapshot = nil
	}
}
