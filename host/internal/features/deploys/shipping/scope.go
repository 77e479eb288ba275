package shipping

import (
	"context"
	"strings"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

type scopeKey struct{}

// Within returns a context under which Versions and all commands keep to a scope.
func Within(ctx context.Context, s ownership.Scope) context.Context {
	return context.WithValue(ctx, scopeKey{}, s)
}

func scopeIn(ctx context.Context) ownership.Scope {
	s, _ := ctx.Value(scopeKey{}).(ownership.Scope)
	return s
}

// admission is the type of admit.
type admission func(ownership.Scope, record.Record) error

// admit refuses a job outside the scope. That includes a removed job, because its runs and messages are still kept under its name.
func admit(s ownership.Scope, r record.Record) error {
	if r.Revision == 0 || s.Covers(r.Owner) {
		return nil
	}
	return outside(s, r.Job)
}

func outside(s ownership.Scope, job string) error {
	return fail(ownership.ErrForbidden, "the job %s belongs to others; token %s is limited to handlers of %s", job, s.Token, planNames(s))
}

func planNames(s ownership.Scope) string { return "plan " + strings.Join(s.Plans, " or ") }

// customerOfNew returns the customer of a new handler. asked is the one that the deploy names, or "".
func customerOfNew(s ownership.Scope, job, asked string) (string, error) {
	own := s.Customer
	switch free := !s.Limited() || own == config.AnyCustomer; {
	case free && asked != "":
		return asked, nil
	case free:
		return job, nil
	case own == "":
		own = s.Token
	}
	if asked != "" && asked != own {
		return "", fail(ownership.ErrForbidden, "token %s deploys for the customer %s, and cannot name another; "+
			`to allow that, set plans and customer = "*" under [admin.tokens.%[1]s]`, s.Token, own)
	}
	return own, nil
}
