package engine

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// An interpreter's start has two parts. The first is the same for all scripts, and its result is a base. The second runs one
// handler's script, in a private copy of the base. abi/ABI.md describes what the guest does.
//
// Handlers that do not trust each other share a base, and the guest may be hostile. So the host ensures that a base follows
// from nothing but its key and the sections that it has read, and gives it only to a handler for which all of these are equal.
// That handler would have made the same base itself.
//
//   - The first part runs as a handler without a name, settings, secrets, grants and sections. It reads the sections of the
//     real handler only through baseReads.
//   - It can call only baseFuncs. Any other call ends it, and the handler then starts by itself. So a base has no time, no
//     random numbers and no files, and no line of its log is lost.
//   - Nothing writes to a base after its first part.

// base is the memory of an interpreter that has not yet seen a script. It never changes.
type base struct {
	key      baseKey
	read     []sectionRead // in the order in which the first part has asked for them
	snapshot *snapshot
	// fingerprint is the hash of its content, on which a stored image depends.
	fingerprint func() []byte
}

// sectionRead is a section that a first part has asked for.
type sectionRead struct {
	name    string
	content section // the zero value if the module has no such section
}

// fits reports whether a module has the same content in each section that the base has read.
//
// Up to the first difference, the module's own first part would read the same sections in the same order. So a hostile base
// that has read thousands of sections does not make the search longer for other modules.
func (b *base) fits(own sections) bool {
	for _, r := range b.read {
		if own[r.name] != r.content {
			return false
		}
	}
	return true
}

// baseFuncs are the host functions that the first part may call. The first two belong to the injected counters. The last four
// describe the standard streams, which are the same for all handlers. The functions of WASI that the host leaves to wazero,
// such as clock_res_get, have constant answers.
var baseFuncs = []string{rewrite.YieldName, rewrite.DepthName, "attribute_read",
	"fd_fdstat_get", "fd_filestat_get", "fd_seek", "fd_tell"}

// The first part may ask for maxBaseReads sections, whose names have at most maxBaseName bytes.
const (
	maxBaseReads = 4096
	maxBaseName  = 256
)

// baseReads answers the attributes of the first part, and notes the sections among them.
type baseReads struct {
	own  sections // of the handler for which the base is made
	read []sectionRead
	seen map[string]bool // the names in read
}

func (r *baseReads) note(name string) {
	if !r.seen[name] {
		r.seen[name] = true
		r.read = append(r.read, sectionRead{name, r.own[name]})
	}
}

// attribute returns an attribute that follows from the base's key or is noted. For any other it ends the first part.
func (r *baseReads) attribute(c *Call, name []byte) (value string, ok bool) {
	if len(name) > maxBaseName {
		c.leaveBase("reads an attribute with a long name")
	}
	if rest, isSection := cutPrefix(name, "section."); isSection {
		r.note(string(rest))
		if len(r.read) > maxBaseReads {
			c.leaveBase("reads too many sections")
		}
		return r.own.text(rest)
	}
	switch string(name) {
	case "start.shared":
		return "", true
	case "start.instances":
		return c.run.m.kind.Name, true
	case "start.memory":
		return strconv.FormatUint(c.run.m.cfg.Memory, 10), true
	case "worker": // worker instances have no base
	default:
		c.leaveBase(fmt.Sprintf("reads the attribute %q", name))
	}
	return "", false
}

// leaveBase ends a first part that needs its handler, and does not return.
func (c *Call) leaveBase(why string) { c.abort(abi.Load, "it "+why) }

// makeBase runs the first part of a module's start. If it returns nil, the end says why.
func makeBase(ctx context.Context, m *Module, key baseKey) (*base, abi.End) {
	p := &program{
		code: key.code, outline: m.program.outline, wazeroConfig: m.program.wazeroConfig,
		dialect: Native, entry: abi.HandleExport, initializers: []string{check.InitializeExport},
	}
	cfg := Config{Memory: key.memory, CallDepth: m.cfg.CallDepth, StartTimeout: m.cfg.StartTimeout}.withDefaults()
	nobody := newModule(m.engine, cfg, p, ModuleInfo{Instances: Instances(key.kind.Name)})
	reads := &baseReads{own: m.program.sections, seen: map[string]bool{}}
	c := Call{run: run{base: reads}}
	inst, end := nobody.supply.startWithoutMessage(ctx, &c, &drawTracker{Log: new(draws.Log)})
	if inst == nil {
		return nil, end
	}
	defer inst.lifecycle.Close()
	s, err := takeBase(&c, inst)
	if err != nil {
		return nil, abi.End{Cause: abi.Load, Text: err.Error()}
	}
	fingerprint := sync.OnceValue(func() []byte { return fingerprintOf(s) })
	return &base{key: key, read: reads.read, snapshot: s, fingerprint: fingerprint}, abi.End{}
}

func takeBase(c *Call, inst *instance) (*snapshot, error) {
	if inst.files.started != nil {
		return nil, errors.New("it uses files")
	}
	s, err := takeSnapshot(inst, c.run.start, tape.Image{})
	if err != nil {
		return nil, err
	}
	if err := s.verify(c, inst); err != nil {
		s.image.Free()
		return nil, err
	}
	return s, nil
}

// loadBase instantiates the module over a private copy of the base.
func (i *instance) loadBase(c *Call, b *base) error {
	space, err := b.snapshot.image.NewSpace()
	if err != nil {
		return err
	}
	i.base = b
	i.memory.space = space
	return i.instantiateAs(c, b.snapshot)
}
