package check

import (
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Refusal says why a module cannot be loaded, and what to change. The engine returns it as a RefusedError.
type Refusal struct {
	Reason    string
	Temporary bool // the module may load at a later attempt
	Cause     startfail.Cause
}

func (r *Refusal) Error() string { return r.Reason }

// Refuse returns a *Refusal that is not temporary.
func Refuse(format string, args ...any) error {
	return &Refusal{Reason: fmt.Sprintf(format, args...)}
}

// RefuseOverLimit returns a *Refusal for a module that needs more than a limit allows. The cause names the limit.
func RefuseOverLimit(cause startfail.Cause, format string, args ...any) *Refusal {
	return &Refusal{Reason: fmt.Sprintf(format, args...), Cause: cause}
}

// RefuseForNow refuses a module that may load at a later attempt.
func RefuseForNow(format string, args ...any) error {
	return &Refusal{Reason: fmt.Sprintf(format, args...), Temporary: true}
}

// Invalid refuses a module because of an error from reading or compiling it.
func Invalid(err error) error { return &Refusal{Reason: rewrite.Explain(err)} }

// NotUnderstood reports whether a module may still run under wazero's own check: it has instructions that the
// rewriter does not know. If the rewriter knows them by name, wazero lacks them too.
func NotUnderstood(err error) bool {
	var feature *rewrite.FeatureError
	return errors.Is(err, rewrite.ErrUnknown) && !errors.As(err, &feature)
}
