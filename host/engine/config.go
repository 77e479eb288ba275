package engine

import (
	"cmp"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
)

// Config holds one handler's settings for the engine. A zero value means the default, which the comment of each
// field names first or after the unit.
type Config struct {
	Job       string
	Memory    uint64            // bytes, 64 MiB; rounded down to whole 64 KiB pages
	Timeout   time.Duration     // 30 s, without the start of an instance
	Result    int               // bytes, 1 MiB
	ErrorText int               // bytes, 16 KiB; longer text is cut
	Log       int               // bytes of log text per run, 256 KiB; the rest is dropped
	CallDepth int               // nested guest calls, 10000
	Instances Instances         // Fresh; Reuse for JavaScript that the first release built
	Recycle   int               // runs of one reused instance, 10000
	Values    map[string]string // config.NAME
	Secrets   map[string]string // secret.NAME; never logged
	Hidden    map[string]string // further secrets, which the guest is not given but may meet in an answer
	Function  string            // the entry function of an Extism plug-in; "": the only one it exports
	Send      []string          // queues that message_send may name
	Sends     int               // messages per run, 10000
	SendBytes int               // bytes of heads and bodies per run, 16 MiB
	KVBytes   int64             // size limit of the bucket, keys and values; 0: only the bucket knows it
	HTTP      HTTP              // makes the handler's requests; nil: HTTP is not granted
	HTTPCalls int               // requests per run, 10000
	Origin    *Origin           // needed for runs with a tape; nil: the real time and new random numbers
	Reads     []string          // URLs whose requests change nothing, whatever their method; for durable runs
	Durable   bool              // the handler is; only a replay needs to be told
	// Grants has the settings of the capabilities that have no field above, by their keys.
	Grants map[string]drivers.Settings

	// Home is for Worker instances.
	Home Home

	// SecretsAtStart lets an instance read Secrets while it starts, so they may become part of its image.
	SecretsAtStart bool
	// RandomAtStart names the packages and lines whose random numbers from the start all messages may share. While it is
	// nil, durable runs find the random numbers that they would find on the hosts that do not know it.
	RandomAtStart []string
	// StartTimeout limits the start of an instance; 30 s.
	StartTimeout time.Duration
	// CompileMemory (bytes, 2 GiB) and CompileTime (processor time, 2 min) limit the process of
	// Options.Compiler that compiles this module.
	CompileMemory uint64
	CompileTime   time.Duration
	// NoOptimize compiles the module's code as it is, with only the counters for its limits.
	NoOptimize bool
}

// withDefaults sets the defaults that Config documents, except for Instances, which depends on the module.
func (c Config) withDefaults() Config {
	if c.Memory == 0 {
		c.Memory = 64 << 20
	}
	c.Memory = min(c.Memory, 1<<32) / pageSize * pageSize
	c.CompileMemory = max(cmp.Or(c.CompileMemory, 2<<30), compile.MinMemory)
	setDefault(&c.Timeout, 30*time.Second)
	setDefault(&c.StartTimeout, 30*time.Second)
	setDefault(&c.CompileTime, 2*time.Minute)
	setDefault(&c.Result, 1<<20)
	setDefault(&c.ErrorText, 16<<10)
	setDefault(&c.Log, 256<<10)
	setDefault(&c.CallDepth, 10000)
	setDefault(&c.Recycle, 10000)
	setDefault(&c.Sends, 10000)
	setDefault(&c.SendBytes, 16<<20)
	setDefault(&c.HTTPCalls, 10000)
	return c
}

func setDefault[T int | time.Duration](v *T, d T) {
	if *v <= 0 {
		*v = d
	}
}

// sizeText writes a size as the configuration does.
func sizeText(n uint64) string { return bytesize.Text(n) }
