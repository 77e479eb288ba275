// Package capability is the contract between the engine and what handlers can do outside their memory. Each capability is
// a package below this one that describes itself in a Kind. Records, durable runs, compare, test, metrics, spans, inspect
// and the page work on that description.
//
// Guests reach a new capability through call_start, so no interpreter changes. List its calls in abi/ABI.md, and give the suite in
// builtin a way to make it hold memory (hoards). If a durable run cannot resume it, say why in NotDurable.
package capability

import (
	"context"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
)

// Kind describes a capability.
type Kind struct {
	Name string // in metrics, and in the samples of `guesthand test`
	// Key grants the capability in [handlers.JOB]. Its value is true, or a table of the Settings. If package config has a
	// field of its own for the key, Settings is not used. It is "" if the capability needs no key.
	Key      string
	Settings []drivers.Setting
	// Prepare may be nil. It refuses Settings that cannot work; key is the one to report. It may add the content of files.
	Prepare func(drivers.Settings) (key string, err error)
	// NotDurable says why a durable handler cannot have the capability, and what to do instead. It is "" if one can.
	NotDurable string
	// ListsAddresses is true if a grant lists servers. ErrNotGranted then refuses an address, if the handler has the Key.
	ListsAddresses bool
	// MaxOpen is how many of its calls a run can have open. If it is 0, they count among abi.MaxOpenRequests.
	MaxOpen int

	// Resources is nil unless handlers share something through the capability.
	Resources *Resources

	Ops    []*Op
	Errors []Error // what guests can tell apart, beside the errors of this package
	// Passwords are the fields of its bodies that the page never shows.
	Passwords []string

	// Imports are functions of the ABI that belong to this capability alone. A new one needs none, because call_start
	// reaches every Op.
	Imports []Import
	// Words is a regular expression that finds a use of the capability in the source of a script. The name of an Op in
	// quotes always does.
	Words string

	// Begin returns the capability's part in a run, when the run first needs it. grant is nil if the handler does not have
	// the Key. Otherwise it is the drivers.Settings, or what the engine makes of a released field.
	Begin func(k *Kind, r Run, grant any) Session
}

// Op describes one kind of call.
type Op struct {
	// Name is the Call.Name. Records and journals store it, so it never changes. The one Op without a name has the calls
	// that no other has; call_start does not reach it.
	Name   string
	Effect Effect
	// OnlyReads may be nil. It picks the calls of an Op that Writes which change nothing.
	OnlyReads func(*Call) bool
	// Concurrent is true if the call may take long. call_start then makes it in a goroutine, and the guest goes on.
	// A Deferred Op is never Concurrent.
	Concurrent bool
	// Tentative is true if what the call does stands only after a commit. The capability's Session is then a Stepper.
	Tentative bool
	// Incidental is true if libraries make the call for their own sake. compare does not count it.
	Incidental bool
	// Optional is true if guests can do without the call. They get ErrSkipped while an instance starts, and where the run
	// that is being repeated did not make it. So journals and records outlast a guest's SDK that adds the call.
	Optional bool
	// Carries is true for an Optional call that carries out Deferred calls before the run's end. No stand-in answers it. A
	// durable run skips it in the middle of a step, because another call would end the run there.
	Carries bool
	// Piecewise is true if the calls for one target carry one text in pieces, as bodies or as answers. Records redact
	// them together.
	Piecewise bool

	// Unrecorded may be nil. It answers a call that a replay does not find in its record, in place of ErrUnavailable.
	Unrecorded func() error
	// Received may be nil. It prepares an answer for the guest, whether that comes from Do or from a test's stand-in.
	Received func(*Answer)
	// Noted may be nil. It returns a call as records, journals and the page have it: the target as text, and without what
	// must not be stored. It must not change the call's header or body in place.
	Noted func(Call) Call
	// Shown may be nil. It returns the body of a noted answer for people, with the most important line first.
	Shown func(body []byte) []byte
	// Span may be nil. It returns the attributes of the call's span, which must not be confidential.
	Span func(*Call) []slog.Attr
}

// Effect says what a call does outside. A durable run repeats no call that may have changed something.
type Effect int

// The effects.
const (
	Reads Effect = iota + 1
	Writes
	// Waits is for calls that end the run until their answer is there. See Run.Await.
	Waits
	// Deferred calls add to the run's result, and the host carries them out after a success. Nothing notes them one by one.
	Deferred
	// Relays is for a call that only carries others, or a part of one. Those others are noted. It also works while an
	// instance starts.
	Relays
)

// Import is a function of guesthand_v1 that returns an i32.
type Import struct {
	Name   string
	Params int  // the number of its i32 parameters
	Time   bool // an i64 follows them
	Func   func(s Session, params []uint64) int32
}

// Method returns a method of a capability's session as an Import.Func.
func Method[S Session](f func(S, []uint64) int32) func(Session, []uint64) int32 {
	return func(s Session, params []uint64) int32 { return f(s.(S), params) }
}

// Session is a capability's part in one run.
type Session interface {
	// Admit checks a call before anything notes it, also in a replay. It may add headers. Its error must follow from the
	// call and the grant alone.
	Admit(x *Exchange) error
	// Do makes a call. It returns when ctx ends. For a Concurrent Op it must not use the Run, because other calls go on.
	Do(ctx context.Context, x *Exchange) (Answer, error)
	// Answered is told what the guest gets, whether that comes from Admit, Do or an earlier run.
	Answered(x *Exchange)
}

// Changes reports whether a call may change something outside. reads are the beginnings of targets for which the
// operator knows better.
func (o *Op) Changes(c *Call, reads []string) bool {
	if o.Effect == Reads || o.OnlyReads != nil && o.OnlyReads(c) {
		return false
	}
	return !slices.ContainsFunc(reads, func(start string) bool { return strings.HasPrefix(c.Target, start) })
}

// Taped reports whether the calls of an Op are noted, replayed and reported one by one.
func (o *Op) Taped() bool { return o.Effect != Deferred && o.Effect != Relays }

// TargetAsText is an Op.Noted for targets of any bytes. JSON can only hold text.
func TargetAsText(c Call) Call {
	if !utf8.ValidString(c.Target) {
		c.Target = strconv.QuoteToASCII(c.Target)
	}
	return c
}

// OfSDK is a Kind.Words that finds guesthand.NAME and { NAME } = guesthand. Packages have functions of the same names.
func OfSDK(name string) string {
	return `\bguesthand\s*\??\.\s*(` + name + `)\b|\{[^{}]*\b(` + name + `)\b[^{}]*\}\s*=\s*guesthand\b`
}
