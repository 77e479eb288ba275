package engine

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/extismmem"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/image"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/inner"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/tmpfs"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
)

// measuredOverlay reports the sizes that a test sets.
type measuredOverlay struct {
	image.Space
	written, mirrored uint64
	err               error
}

func (o *measuredOverlay) Measure() uint64  { return o.written }
func (o *measuredOverlay) Written() uint64  { return o.written }
func (o *measuredOverlay) Mirrored() uint64 { return o.mirrored }
func (o *measuredOverlay) Restore() error   { return o.err }

// makeFolder makes a folder in an instance's /tmp, as its guest would.
func (r *moduleRig) makeFolder(inst *instance, name string) {
	r.t.Helper()
	c := r.call(Input{})
	c.run.files = &inst.files
	inst.guest.WriteString(1024, "tmp/"+name)
	stack := []uint64{tmpfs.Preopened, 1024, uint64(len("tmp/" + name))}
	for _, fn := range tmpfs.PathFuncs {
		if fn.Name == "path_create_directory" {
			fileFunc(fn).call(c, inst.mod, stack)
		}
	}
	checktest.Equal(r.t, "path_create_directory()", stack[0], 0)
}

func TestInstanceKeepsTheFilesOfItsStart(t *testing.T) {
	r := newModuleRig(t, "noop", Config{})
	scratch := r.instance()
	r.makeFolder(scratch, "start")
	left := scratch.files.current
	size := left.Size()

	inst := newInstance(r.Module)
	defer inst.Close()
	inst.files.current = left
	inst.files.disk = folders.NewDisk(nil, nil)
	c := r.call(Input{})
	inst.Start(c)
	checktest.Equal(t, "started, current, disk", []bool{inst.files.started == left, inst.files.current == nil, inst.files.disk == nil}, []bool{true, true, true})
	checktest.Equal(t, "whether the Call knows the files and the instance", c.run.files == &inst.files && c.run.unstarted == inst, true)
	checktest.Equal(t, "whether the watchdog knows no initializer", c.run.function, nil)
	checktest.Equal(t, "the size after the start", inst.startSize, 2*pageSize+size)

	c.run.start.draws = newDrawTracker(t.Context(), r.Module)
	r.images.takeFirst(c, inst)
	checktest.Equal(t, "inImage", inst.files.inImage, true)
	next := r.fromImage()
	checktest.Equal(t, "whether an instance from the image has the files", next.files.started == left, true)
	checktest.Equal(t, "its size", next.startSize, 2*pageSize+size)
	r.makeFolder(next, "message")
	checktest.Equal(t, "Recycle()", next.Recycle(true), true)
	checktest.Equal(t, "its size after a message", next.size(), 2*pageSize+size)
}

func TestInstanceCleansUpAFailedStart(t *testing.T) {
	r := newModuleRig(t, "init_trap", Config{})
	inst := newInstance(r.Module)
	c := r.call(Input{})
	c.run.log.Stdout([]byte("half a line"))
	inst.Start(c)
	r.wantLog("half a line")
	checktest.Equal(t, "closed, finished, function", []bool{inst.mod == nil, rigFinished(c), c.run.function != nil}, []bool{true, true, true})

	r = newModuleRig(t, "noop", Config{})
	r.program.entry = "none"
	end, _ := newInstance(r.Module).Start(r.call(Input{}))
	checktest.Equal(t, "whether "+end.Text+" names the export", strings.Contains(end.Text, "the export none is missing"), true)

	r = newModuleRig(t, "extism_one", Config{})
	inst = r.instance()
	text, _ := inst.kernel.Put([]byte("no key"))
	inst.kernel.failure = text
	end = inst.startFailure(r.call(Input{}), errors.New("wasm error: unreachable"), "")
	checktest.Equal(t, "the end of a plug-in's start", end, abi.End{Cause: abi.Load, Text: "an instance cannot start: no key"})
}

func TestInstanceAttachesAndDetaches(t *testing.T) {
	r := newModuleRig(t, "noop", Config{})
	inst := r.instance()
	c := r.call(Input{})
	run := &c.run
	run.starting = true
	run.output.errorText = "of the start"
	run.attributes.environ = []string{"A=1"}
	run.unstarted = inst
	inst.stack[0] = 1
	inst.memory.overLimit = true
	inst.memory.hostFull = true
	checktest.Equal(t, "attach()", inst.attach(c), true)
	checktest.Equal(t, "what is left of the start and of the previous run",
		[]bool{run.starting, run.output.errorText != "", run.attributes.environ != nil, run.unstarted != nil,
			inst.stack[0] != 0, inst.memory.overLimit, inst.memory.hostFull}, make([]bool, 7))
	checktest.Equal(t, "whether the Call and the memory are connected", run.instance == inst && run.files == &inst.files && inst.memory.gate == r.engine.gate, true)

	run.calls.lastID = 5
	rigMust(t, inst.callEntry(c))
	checktest.Equal(t, "the latest id", inst.lastID, 5)
	checktest.Equal(t, "whether the watchdog knows the entry", run.function == inst.entry, true)
	run.log.Stdout([]byte("half a line"))
	inst.detach(c, nil, "", new(abi.End))
	r.wantLog("half a line")
	checktest.Equal(t, "the Call's instance", run.instance, nil)

	c, _ = r.serve(inst, Input{})
	checktest.Equal(t, "the latest id in the next message", c.run.calls.lastID, 5)

	c = r.call(Input{})
	c.run.ending.force(abi.End{Cause: abi.Limit})
	c.Stop(abi.LeaseLost)
	checktest.Equal(t, "attach() of a stopped run", inst.attach(c), false)
	checktest.Equal(t, "its cause", c.run.ending.forcedEnd.Cause, abi.LeaseLost)
}

func TestInstanceClockGoesOnFromTheImage(t *testing.T) {
	for instances, want := range map[Instances]time.Duration{Fresh: 0, Reuse: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := newModuleRig(t, "noop", Config{Instances: instances}).started()
			inst := r.fromImage()
			for _, want := range []time.Duration{0, want} {
				time.Sleep(time.Second)
				c, _ := r.serve(inst, Input{})
				checktest.Equal(t, string(instances)+": the guest's time since the image", time.Duration(c.run.recording.monotonic()-inst.snapshot.taken.Clock), want)
			}
		})
	}
}

func TestInstanceMayServeAgain(t *testing.T) {
	returned := &abi.End{Cause: abi.Returned}
	for _, instances := range []Instances{Fresh, Reuse} {
		r := newModuleRig(t, "warming", Config{Instances: instances, Recycle: 3})
		inst := r.instance()
		checktest.Equal(t, string(instances)+": whether the guest is asked for leftovers", inst.unfinished != nil, instances == Reuse)
		inst.runs = 2
		inst.lastID = tmpfs.FirstFD / 2
		checktest.Equal(t, "mayServeAgain() within the limits", inst.mayServeAgain(returned), true)
		checktest.Equal(t, "mayServeAgain() after a trap", inst.mayServeAgain(&abi.End{Cause: abi.Trap}), false)
		inst.lastID++
		checktest.Equal(t, "mayServeAgain() without ids", inst.mayServeAgain(returned), false)
		inst.lastID = 0
		inst.runs = 3
		checktest.Equal(t, "mayServeAgain() after three runs", inst.mayServeAgain(returned), false)
		inst.noteLeftover("first")
		inst.noteLeftover("second")
		ok, _ := inst.Reusable(returned)
		checktest.Equal(t, "Reusable() and the leftover", []any{ok, inst.State().Leftover}, []any{false, "first"})
	}
}

func TestInstanceAccountsForItsRun(t *testing.T) {
	const written, rounded = 2*copiedStep + 5, 2 * copiedStep
	for _, tc := range []struct {
		instances        Instances
		keep             bool
		peak             uint64
		copied, estimate uint64
	}{
		{Fresh, true, 0, rounded + 7, baseCost + rounded + 7 + pageSize},
		{Fresh, true, share, rounded + 7, share},
		{Fresh, false, 0, rounded, baseCost + rounded + pageSize},
		{Reuse, true, 0, rounded, baseCost + rounded + pageSize},
	} {
		r := newModuleRig(t, "noop", Config{Instances: tc.instances}).started()
		inst := r.fromImage()
		r.pool.closeAllIdle()
		r.memory.estimate.Store(0)
		inst.overlay = &measuredOverlay{written: written, mirrored: 7}
		inst.guest.Grow(1)
		inst.runs = 1
		inst.measuredAt = nanotime() + int64(time.Hour)
		inst.memory.bodies = 100
		inst.memory.peak = tc.peak
		entry := inst.entry
		checktest.Equal(t, "Recycle()", inst.Recycle(tc.keep), tc.keep)
		l := inst.memory
		checktest.Equal(t, "copied, estimate, bodies, peak", []uint64{l.copied, Need(r.Module), l.bodies, l.peak}, []uint64{tc.copied, tc.estimate, 0, 0})
		checktest.Equal(t, "whether the reservation is settled", l.reserved == l.cost(l.size), tc.keep)
		checktest.Equal(t, "whether a small stack is kept", inst.entry == entry, true)
	}
}

func TestInstanceMeasuresOnlyNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inst := newModuleRig(t, "noop", Config{}).instance()
		overlay := new(measuredOverlay)
		inst.overlay = overlay
		for _, tc := range []struct {
			after time.Duration
			steps uint64
		}{{0, 1}, {measureEvery, 1}, {1, 3}, {1, 3}} {
			time.Sleep(tc.after)
			inst.runs++
			overlay.written += copiedStep
			inst.countWritten()
			checktest.Equal(t, "the copied steps", inst.memory.copied/copiedStep, tc.steps)
		}
	})
}

func TestInstanceCloseDropsEverything(t *testing.T) {
	r := newModuleRig(t, "extism_one", Config{})
	inst := r.instance()
	mod := inst.mod
	inst.siblings = inner.NewSet(mod, nil)
	inst.unfinished = inst.entry
	inst.globals = make([]api.MutableGlobal, 1)
	inst.alteredGlobal = struct{ api.Global }{}
	inst.files.lastFD = 1
	r.memory.settle(inst.memory)
	inst.Close()
	inst.Close()
	checktest.Equal(t, "IsClosed()", mod.IsClosed(), true)
	checktest.Equal(t, "what the instance still has", []bool{inst.mod != nil, inst.guest != nil, inst.siblings != nil, inst.entry != nil, inst.unfinished != nil,
		inst.globals != nil, inst.alteredGlobal != nil, inst.files != files{}, inst.memory.space != nil, len(inst.kernel.Bytes()) > 0}, make([]bool, 10))
	checktest.Equal(t, "the reserved memory", r.engine.budget.Reserved(), 0)
	r.wantLog()

	unstarted := newInstance(r.Module)
	unstarted.memory.Allocate(0, pageSize)
	unstarted.Close()
	checktest.Equal(t, "the memory of an instance without a module", unstarted.memory.space, nil)
}

func TestSnapshotIsRefused(t *testing.T) {
	for want, spoil := range map[string]func(*instance, *startReads){
		"a reason":                                        func(i *instance, _ *startReads) { i.m.program.code.NoImage = "a reason" },
		"the module has no memory of its own":             func(i *instance, _ *startReads) { i.memory.size = 0 },
		"its memory of 4 GiB is too large for an image":   func(i *instance, _ *startReads) { i.memory.size = 1 << 32 },
		"it reads a message's environment while starting": func(_ *instance, s *startReads) { s.environment = true },
		"it changes a table or drops a segment while starting": func(i *instance, _ *startReads) {
			i.alteredGlobal.(api.MutableGlobal).Set(1)
		},
		"it keeps blocks or variables of Extism's while starting": func(i *instance, _ *startReads) {
			i.kernel = &kernel{Memory: extismmem.New(i.memory, pageSize), failure: 1}
		},
	} {
		r := newModuleRig(t, "residue_table", Config{})
		inst := r.instance()
		start := startReads{draws: newDrawTracker(t.Context(), r.Module)}
		spoil(inst, &start)
		_, err := takeSnapshot(inst, start, r.call(Input{}).run.recording.image())
		checktest.Equal(t, "the error of takeSnapshot()", rigErrorText(err), want)
	}
}

func TestSnapshotVerifiesAndRestores(t *testing.T) {
	r := newModuleRig(t, "warming", Config{}).started()
	s := r.images.current()
	s.lastID = 7
	inst := r.fromImage()
	checktest.Equal(t, "the latest id", inst.lastID, 7)
	checktest.Equal(t, "the shared memory", inst.memory.shared, pageSize)
	checktest.Equal(t, "verify()", s.verify(r.call(Input{}), inst), nil)

	r.serve(inst, Input{})
	checktest.Equal(t, "verify() with another global", rigErrorText(s.verify(r.call(Input{}), inst)), "an instance made from it differs")
	inst.guest.Grow(2)
	inst.lastID = 9
	inst.kept = map[*capability.Kind]*any{}
	inst.kernel = &kernel{Memory: extismmem.New(inst.memory, pageSize), vars: map[string][]byte{"a": nil}}
	checktest.Equal(t, "restore()", inst.restore(), true)
	checktest.Equal(t, "verify() after restore()", s.verify(r.call(Input{}), inst), nil)
	checktest.Equal(t, "id, kept, variables, size, forced size", []any{inst.lastID, inst.kept == nil, len(inst.kernel.vars), inst.memory.size, inst.memory.forcedSize},
		[]any{uint32(7), true, 0, uint64(pageSize), uint64(0)})

	inst.overlay = &measuredOverlay{err: errors.New("no memory")}
	checktest.Equal(t, "restore() after an error", inst.restore(), false)
	checktest.Equal(t, "restore() without a snapshot", r.instance().restore(), false)
}

func TestLinearMemoryAccounts(t *testing.T) {
	e := needing(1)[0].engine
	l := &linearMemory{limit: 3 * pageSize, onHeap: true}
	defer l.Free()
	l.Allocate(0, 10*pageSize)
	want := func(what string, ok, wantOK bool, reserved, peak uint64) {
		t.Helper()
		checktest.Equal(t, what+": ok, reserved, budget, peak", []any{ok, l.reserved, e.budget.Reserved(), l.peak}, []any{wantOK, reserved, reserved, peak})
	}
	const one = baseCost + pageSize
	want("growth during the start", l.Reallocate(pageSize) != nil, true, 0, one)
	l.beginRun(e.gate)
	want("a body", l.holdBody(100), true, one+100, one+100)
	l.dropBody(60)
	checktest.Equal(t, "the cost after dropBody", l.cost(l.size), one+40)
	want("a claim", l.Claim(70), true, one+110, one+110)
	want("written pages", l.reserveImplicit(1000), true, one+1110, one+1110)
	want("fewer written pages", l.reserveImplicit(1), true, one+1110, one+1110)
	checktest.Equal(t, "copied", l.copied, 1000)
	want("files and inner modules", l.holdFiles(5) && l.holdInner(6) && l.holdFiles(1) && l.holdInner(2) && l.Claim(10), true, one+1121, one+1121)
	checktest.Equal(t, "external", l.external, 13)
	want("growth beyond the limit", l.Reallocate(3*pageSize) != nil, false, one+1121, one+1121)
	checktest.Equal(t, "overLimit, hostFull", []bool{l.overLimit, l.hostFull}, []bool{true, false})

	e.budget.Change(0, 200*share)
	e.gate.closeIdle = func() {}
	for what, grow := range map[string]func() bool{
		"Reallocate": func() bool { return l.Reallocate(2*pageSize) != nil },
		"holdInner":  func() bool { return l.holdInner(pageSize) },
	} {
		l.beginRun(e.gate)
		checktest.Equal(t, what+" on a full host: ok, overLimit, hostFull", []bool{grow(), l.overLimit, l.hostFull}, []bool{false, false, true})
	}
	checktest.Equal(t, "holdBody() on a full host", l.holdBody(pageSize), false)
	checktest.Equal(t, "reserveImplicit() on a full host", l.reserveImplicit(pageSize), false)
	checktest.Equal(t, "reserveImplicit() of the same pages", l.reserveImplicit(pageSize), true)
	checktest.Equal(t, "a smaller claim on a full host", []bool{l.Claim(9), l.Claim(9)}, []bool{true, true})
	checktest.Equal(t, "bodies, inner, size", []uint64{l.bodies, l.inner, l.size}, []uint64{40, 2, pageSize})
	l.Refuse()
	checktest.Equal(t, "overLimit after Refuse", l.overLimit, true)
}

func TestInstanceClosesItsFolders(t *testing.T) {
	const create, write = 1, 1 << 6
	cfg := Config{Grants: map[string]drivers.Settings{folders.Key: {"write": []string{"/out=" + t.TempDir()}}}}
	for step, take := range map[string]func(*instance){
		"Close":             (*instance).Close,
		"a worker's limits": func(i *instance) { newWorker(i).renewLimits() },
		"a start": func(i *instance) {
			next := newInstance(i.m)
			defer next.Close()
			next.files.disk = i.files.disk
			next.Start((&moduleRig{Module: i.m}).call(Input{}))
		},
	} {
		r := beginRun(t, cfg, Input{})
		r.wasi("path_open", int(tmpfs.Preopened), 0, "out/file", create, write, 0, 0, answerAt)
		open := reflect.ValueOf(r.inst.files.disk).Elem().FieldByName("roots")
		checktest.Equal(t, "the open folders before "+step, open.Len(), 1)
		take(r.inst)
		checktest.Equal(t, "the open folders after "+step, open.Len(), 0)
	}
}
