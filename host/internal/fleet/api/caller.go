package api

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/jobname"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
)

// Role is a set of rights.
type Role uint8

const (
	Send    Role = 1 << iota // sends, waits for results, cancels and signals
	Read                     // sees counts, states and errors, but no payloads
	Operate                  // reads with payloads, and changes queues and messages
	Deploy                   // replaces handlers
	Inspect                  // reads with payloads and logs, and changes nothing
	Public                   // every client has it, even without a token

	AnyRole = Send | Read | Operate | Deploy | Inspect
	// Details are the roles that see payloads, headers and logs.
	Details = Operate | Inspect
)

// roleNames are in the order of the bits.
var roleNames = []string{"send", "read", "operate", "deploy", "inspect"}

// Names returns the roles as the configuration names them.
func (r Role) Names() []string {
	names := []string{}
	for i, name := range roleNames {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// RolesOf returns the roles of a token. Inspect and Operate include Read.
func RolesOf(t config.Token) (roles Role) {
	for i, name := range roleNames {
		if slices.Contains(t.Roles, name) {
			roles |= 1 << i
		}
	}
	if roles&Details != 0 {
		roles |= Read
	}
	return roles
}

// ErrForbidden means that the token is valid, but lacks a right.
var ErrForbidden = ownership.ErrForbidden

// Caller is the client of a request. The zero value is a stranger, who may only use public routes.
type Caller struct {
	Name   string
	Roles  Role
	Places []string // QUEUE, QUEUE/JOB or QUEUE/PREFIX*; empty if there is no limit
	// Scope is zero if there is no limit. If it has plans, then only their handlers count within the places, and OwnerOf finds them.
	Scope   ownership.Scope
	OwnerOf func(job string) ownership.Owner
}

type callerKey struct{}

// WithCaller returns the context of a caller's request.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerIn returns the caller of a request. Outside a request it is zero, and so has neither roles nor a limit.
func CallerIn(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}

// Has reports whether the caller has at least one of the roles.
func (c Caller) Has(roles Role) bool { return (c.Roles|Public)&roles != 0 }

// Limited reports whether the caller is limited to queues or jobs.
func (c Caller) Limited() bool { return len(c.Places) > 0 }

// Covers reports whether the caller's roles apply to a job of a queue, or for job "" to the whole queue.
func (c Caller) Covers(queue, job string) bool {
	return c.anyPlace(func(q, j string) bool { return q == queue && (j == "" || jobname.Matches(j, job)) }) && c.Owns(job)
}

// Owns reports whether a job's handler belongs to one of the caller's plans, or the caller is not limited to plans.
func (c Caller) Owns(job string) bool {
	return len(c.Scope.Plans) == 0 || c.Scope.Covers(c.OwnerOf(job))
}

// Names reports whether one of the caller's places has the job or its prefix, in any queue, or the caller has no limit.
func (c Caller) Names(job string) bool {
	return c.anyPlace(func(_, j string) bool { return jobname.Matches(j, job) })
}

// Touches reports whether the caller's roles apply to at least one job of a queue.
func (c Caller) Touches(queue string) bool {
	return c.anyPlace(func(q, _ string) bool { return q == queue })
}

// Sees reports whether the caller may know about a queue, a handler, or a job of a queue. The other name is "".
func (c Caller) Sees(queue, job string) bool {
	return c.anyPlace(func(q, j string) bool { return PlaceHas(q, j, queue, job) }) && (job == "" || c.Owns(job))
}

// PlaceHas reports whether the place q/j has a part of what a filter's queue and job select. Both may be "".
func PlaceHas(q, j, queue, job string) bool {
	return (queue == "" || q == queue) && (job == "" || j == "" || jobname.Matches(j, job))
}

// anyPlace reports whether one of the caller's places matches, or it has no limit.
func (c Caller) anyPlace(matches func(queue, job string) bool) bool {
	return !c.Limited() || slices.ContainsFunc(c.Places, func(place string) bool {
		queue, job, _ := strings.Cut(place, "/")
		return matches(queue, job)
	})
}

// Allow is Covers with an error.
func (c Caller) Allow(queue, job string) error {
	switch {
	case c.Covers(queue, job):
		return nil
	case job == "":
		return c.Outside(fmt.Sprintf("the whole queue %.100q", queue))
	}
	return c.Outside(fmt.Sprintf("job %.100q of queue %.100q", job, queue))
}

// Outside returns the error for a request about something beyond the caller's limit.
func (c Caller) Outside(what string) error {
	reach := strings.Join(c.Places, ", ")
	if len(c.Scope.Plans) > 0 {
		reach = "its handlers of plan " + strings.Join(c.Scope.Plans, " or ") + " in " + reach
	}
	return fmt.Errorf("%w: this concerns %s, but token %s is limited to %s", ErrForbidden, what, c.Name, reach)
}

// OwnHandlers returns a function that reports whether the caller may know of a job's handler: it names the job, or the
// handler belongs to one of its whole queues. A handler belongs to no queue, but its name, errors and grants reveal something
// about the customers that use it.
func (c Caller) OwnHandlers(host any) func(job string) bool {
	own := map[string]bool{}
	finder, ok := host.(interface{ HandlersOf(queue string) []string })
	for _, place := range c.Places {
		if ok && !strings.Contains(place, "/") {
			for _, job := range finder.HandlersOf(place) {
				own[job] = true
			}
		}
	}
	return func(job string) bool { return (own[job] || c.Names(job)) && c.Owns(job) }
}

// Redacted takes the place of a payload or result that the caller may not see.
const Redacted = "[redacted]"

// HiddenReasons takes the place of the reasons that a limited caller may not see.
const HiddenReasons = "the reasons need a token without a limit"

// WithoutReasons replaces the reasons why a host is not ready, because they name queues, handlers and brokers.
func WithoutReasons(why []string) []string {
	if len(why) == 0 {
		return why
	}
	return []string{HiddenReasons}
}
