// Package engine runs handlers. It checks and compiles a Wasm module once, and keeps or makes instances of it.
// Each instance works on one message at a time, under a deadline and limits. The package knows nothing about
// brokers or policies.
//
// A run never harms the host or another run. Traps, endless loops, endless recursion, sleeps, unlimited
// memory.grow and proc_exit all end in a Result. The host itself establishes the cause that the Result names.
//
// A Module has a pool with as many instances as it needed recently, and reserves their memory within the host's limit. A Call is one
// run, and keeps its thread while it computes, so that the thread's clock gives its processor time (processor.go). A capability
// admits each request of the guest, the tape notes it or knows the answer, and the capability makes it. After a timeout, the host
// reads Go's stack from the guest's memory, and an interpreter describes its own (overtime.go).
//
// An interpreter starts once without a name, settings and secrets, and that memory is the base of all scripts (base.go). A module with
// samples gets a second, warm image, which messages use while the database confirms what it has kept. A worker instance has no
// image, but one Call for its whole life, and a goroutine between messages. line.go decides how many such instances there are, and
// holdings.go replaces a shared instance that nears a limit. random.go replaces the random numbers of a start for each message.
package engine

import (
	"log/slog"
	"os/exec"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

// Options configures an Engine. The zero value is usable.
type Options struct {
	// CacheDir holds compiled code between starts. If it is "", modules are compiled again after each start.
	// Anyone who can write to CacheDir controls the process, so it is created with mode 0700.
	CacheDir string
	// OtherCacheDir is the CacheDir of other engines of this user. Code that their Compiler has left there is copied
	// from there, and not compiled again.
	OtherCacheDir string
	Logger        *slog.Logger // default: slog.Default()
	// Compiler returns a command that is not started yet, for a process that compiles new modules. The command
	// must call ServeCompiler with its standard streams. If Compiler is nil, this process compiles, without
	// limits.
	Compiler func() *exec.Cmd
	// Memory is the most that this process may use, in bytes. Near that limit, new runs wait for other runs to end. The
	// default is the memory that the process already has, plus three quarters of the machine's free memory.
	Memory uint64
	// Profile enables Module.Profiler. It makes each call of a host function slower.
	Profile bool
	// CacheProbe is told how full CacheDir is. It may be nil.
	CacheProbe *probe.Probe
}

// Dialect is the calling convention through which a module gets its message and returns its outcome.
type Dialect string

// The dialects. A module's imports and exports decide which dialect it uses.
const (
	Native  Dialect = check.Native
	Command Dialect = check.Command
	Extism  Dialect = check.Extism
)

// Instances says whether messages share the memory of an instance.
type Instances string

// The kinds of instance.
const (
	// Fresh instances give each message the memory of a newly started instance.
	Fresh Instances = "fresh"
	// Reuse instances let each message find the memory as the previous message left it.
	Reuse Instances = "reuse"
	// Worker instances also keep their connections, and do background work between messages. See Config.Home.
	Worker Instances = "worker"
)

// Input is the message a run works on.
type Input struct {
	ID, Job, Queue string
	Tally          drivers.Tally
	MaxAttempts    int // from the effective policy
	EnqueuedAt     time.Time
	Headers        drivers.Header
	Payload        []byte
	State          []byte       // left by an earlier run
	Logger         *slog.Logger // for the guest's log lines; nil: the engine's logger
	// KeepLog is the size of Result.KeptLog in bytes. A run that does not succeed has at least 2 KiB.
	KeepLog int
	// Mark distinguishes the message from other messages with the same id and payload, so that the ids which a run derives
	// from its message are its own. It may be "".
	Mark string
	// Bucket serves the kv_* functions. If it is nil, they are not granted.
	Bucket drivers.Bucket
	// OnHTTP, if set, is called after each request, with the status of the answer or the error. Several
	// goroutines may call it at once, but none after Run has returned.
	OnHTTP   func(method, url string, status int, began time.Time, err error)
	Observer Observer // may be nil
	StandIn  StandIn  // may be nil
	Seat     Seat     // nil unless the handler has a resource
	// Outbox, if set, must accept a message before the run may add it to Result.Sends.
	Outbox Outbox
	// Record, if set, is filled with all that is needed to repeat the run. It is complete when Run has returned.
	Record *Record
	// Sample is true if Record will become a Sample for a warm image. The module then needs no Config.Origin.
	// A durable handler has no warm image. For it, Sample means a local run, which skips long sleeps.
	Sample bool
	// Replay, if set, is the record that the run repeats. The run then calls nothing outside.
	Replay *Record
	// Journal, if set, makes the run durable. The module must have a Config.Origin that is the same on all hosts.
	Journal Journal
	// QueueARN is the drivers.Info.ARN of the queue.
	QueueARN string
	// Subject is the attribute subject, or "" if that is the job.
	Subject string
}

// Result describes how a run ended. The caller owns its byte slices.
type Result struct {
	End abi.End
	// Log is the end of a failed run's log, at most 2 KiB, and the calls in which it crashed, innermost first. It is
	// empty after a success.
	Log string
	// KeptLog is the log for the ledger, also after a success. Its lines have times, and it lacks the lines that a durable run
	// has only repeated.
	KeptLog string
	// Output is what the run wrote with result_write, at most Config.Result bytes.
	Output []byte
	// State is what the run wrote with state_write. It is valid only if StateWritten is true.
	State        []byte
	StateWritten bool
	// Sends are the run's messages, in the order of the calls. Those for which Waits is true must be sent if the run succeeded.
	Sends []Send
	// KeepState reports that State must be stored even if the run was cut off. It is set for code that was written for
	// another job system, where writing the state stores it at once.
	KeepState bool
	// KeepSends reports that the guest has returned, and wants Sends to be sent even if its outcome is a failure.
	KeepSends bool
	// ToldToStop reports that the guest asked for its remaining time, learned that the host is stopping, and
	// made no request and sent no message after that.
	ToldToStop bool
	// Starved reports that the run was interrupted because the host had no more memory, could not use the journal or the
	// handler's resource, or could not start a worker instance. An immediate retry would probably end in the same way.
	Starved bool
	// Memory is the size of the instance's linear memory after the run, bytes.
	Memory   uint64
	Started  time.Time
	Duration time.Duration
	// Starting is the part of Duration in which an instance was started for this run.
	Starting time.Duration
	// CPU is the processor time of the run, with the start of an instance and the restoring of its memory. It does not
	// include waits. The host's work for calls to the outside counts only for a customer's handler.
	CPU time.Duration
	// Difference is set if a durable run made another call than the earlier runs of its message, and was ended for that.
	Difference *Difference
	// Asleep is true if a durable run ended because the guest began a long sleep. The next run continues after the sleep.
	Asleep bool
	// Awaits is the name of the signal that ends that sleep early, or "".
	Awaits string
	// Wrote reports that the run may have changed something outside, as with a request, a statement or a stored value.
	Wrote bool `json:"-"`
}

// RefusedError says why a module cannot be loaded, and what to change.
type RefusedError struct {
	Reason string // "no exported function handle: () -> i64 is needed"
	// Temporary reports that the module may be fine: this machine lacked the memory or the time to compile it.
	Temporary bool
	Cause     startfail.Cause `json:"-"`
}

func (e *RefusedError) Error() string { return e.Reason }

// ModuleInfo is what `guesthand inspect` shows.
type ModuleInfo struct {
	Digest  string // SHA-256 of the file's bytes, hex
	Size    int
	Dialect Dialect
	Entry   string   // the export that takes the messages; "" if there is none
	Imports []string // "module.name"
	Exports []string
	// Flattened is "" unless the file is for WASI 0.2. Then it is the interface or function that takes the messages. Imports
	// are then those of the file, and all else describes the module that the engine has made of it.
	Flattened string
	// MinMemory and MaxMemory are the limits that the module itself states, in bytes. MaxMemory is 0 if it
	// states none.
	MinMemory, MaxMemory uint64
	// Sections maps the names of the custom sections to their sizes.
	Sections map[string]int
	// Metered reports that injected counters enforce deadlines. If it is false, the rewriter did not understand
	// the module, wazero's slower check is used, and Note says why.
	Metered bool
	Note    string
	// Warning says why the module may not do what its author intends; "" if nothing looks wrong.
	Warning string
	// Instances is the kind of instance in effect, and InstancesWhy is the reason for that kind.
	Instances    Instances
	InstancesWhy string
	// Start describes the start of the instance that Module.Start made. It is nil before that.
	Start *StartInfo
	// Image describes the memory that fresh instances begin with. It is nil if every message starts an
	// instance. NoImage then says why, once Module.Start has tried.
	Image   *ImageInfo
	NoImage string
	// Warm is nil unless the module has samples, and has started.
	Warm *WarmInfo
}

// StartInfo describes what an instance did while it started.
type StartInfo struct {
	Took                  time.Duration
	DrewRandom, ReadClock bool
	Memory                uint64 // the instance's memory at the end of the start, in bytes
}

// ImageInfo describes the memory image of a newly started instance. Every message finds exactly that memory:
// pages that a message wrote are restored before the next one.
type ImageInfo struct {
	Size uint64 // of the memory, bytes
	Kept uint64 // bytes of its pages that are not all zeros
}
