package shipping

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// ErrForbidden means that a change or a job is outside the caller's Scope.
var ErrForbidden = errors.New("not allowed")

// Scope is what a limited token may do with the handlers of plans. The zero value has no limit. The Shipper checks it against the
// record that a command changes, so a job cannot get another owner between the check and the change.
type Scope struct {
	Token string // the token's name
	// Plans and Customer are the token's keys of those names.
	Plans    []string
	Customer string
}

type scopeKey struct{}

// Within returns a context under which Versions and all commands keep to a scope.
func Within(ctx context.Context, s Scope) context.Context {
	return context.WithValue(ctx, scopeKey{}, s)
}

func scopeIn(ctx context.Context) Scope {
	s, _ := ctx.Value(scopeKey{}).(Scope)
	return s
}

func (s Scope) limited() bool { return s.Token != "" }

// OnlyCustomer returns the customer to whose handlers the scope is limited, or "".
func (s Scope) OnlyCustomer() string {
	if s.Customer == config.AnyCustomer {
		return ""
	}
	return s.Customer
}

// Covers reports whether the scope includes a job with this owner, which is zero for a job without a plan.
func (s Scope) Covers(o record.Owner) bool {
	only := s.OnlyCustomer()
	return len(s.Plans) == 0 || (slices.Contains(s.Plans, o.Plan) && (only == "" || only == o.Customer))
}

// admit refuses a job outside the scope. That includes a removed job, because its runs and messages are still kept under its name.
func (s Scope) admit(r record.Record) error {
	if r.Revision == 0 || s.Covers(r.Owner) {
		return nil
	}
	return s.outside(r.Job)
}

func (s Scope) outside(job string) error {
	return fail(ErrForbidden, "the job %s belongs to others; token %s is limited to handlers of %s", job, s.Token, s.planNames())
}

func (s Scope) planNames() string { return "plan " + strings.Join(s.Plans, " or ") }

// customerOfNew returns the customer of a new handler. asked is the one that the deploy names, or "".
func (s Scope) customerOfNew(job, asked string) (string, error) {
	own := s.Customer
	switch free := !s.limited() || own == config.AnyCustomer; {
	case free && asked != "":
		return asked, nil
	case free:
		return job, nil
	case own == "":
		own = s.Token
	}
	if asked != "" && asked != own {
		return "", fail(ErrForbidden, "token %s deploys for the customer %s, and cannot name another; "+
			`to allow that, set plans and customer = "*" under [admin.tokens.%[1]s]`, s.Token, own)
	}
	return own, nil
}
