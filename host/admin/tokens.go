package admin

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/jobname"
	"github.com/guesthand/guesthand/host/internal/shipping"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
)

// role is a set of rights.
type role uint8

const (
	send    role = 1 << iota // sends, waits for results, cancels and signals
	read                     // sees counts, states and errors, but no payloads
	operate                  // reads with payloads, and changes queues and messages
	deploy                   // replaces handlers
	inspect                  // reads with payloads and logs, and changes nothing
	public                   // every client has it, even without a token

	anyRole = send | read | operate | deploy | inspect
	// ownerRoles are the roles of [admin] token. They need not name inspect, because operate has its rights.
	ownerRoles = send | read | operate
	// details are the roles that see payloads, headers and logs.
	details = operate | inspect
)

// roleNames are in the order of the bits.
var roleNames = []string{"send", "read", "operate", "deploy", "inspect"}

func (r role) names() []string {
	names := []string{}
	for i, name := range roleNames {
		if r&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// errForbidden means that the token is valid, but lacks a right.
var errForbidden = shipping.ErrForbidden

// caller is the client of a request. The zero value is a stranger, who may only use public routes.
type caller struct {
	name   string
	roles  role
	places []string // QUEUE, QUEUE/JOB or QUEUE/PREFIX*; empty if there is no limit
	// scope is zero if there is no limit. If it has plans, then only their handlers count within the places, and ownerOf finds them.
	scope   shipping.Scope
	ownerOf func(job string) record.Owner
}

// The names of callers without a named token. The configuration allows no brackets in a name.
const (
	mainToken = "[admin]"
	noToken   = "[none]"
	viaSocket = "[socket]"
)

type callerKey struct{}

func callerIn(ctx context.Context) caller {
	c, _ := ctx.Value(callerKey{}).(caller)
	return c
}

func callerOf(r *http.Request) caller { return callerIn(r.Context()) }

// has reports whether the caller has at least one of the roles.
func (c caller) has(roles role) bool { return (c.roles|public)&roles != 0 }

func (c caller) limited() bool { return len(c.places) > 0 }

// covers reports whether the caller's roles apply to a job of a queue, or for job "" to the whole queue.
func (c caller) covers(queue, job string) bool {
	return c.anyPlace(func(q, j string) bool { return q == queue && (j == "" || jobname.Matches(j, job)) }) && c.owns(job)
}

// owns reports whether a job's handler belongs to one of the caller's plans, or the caller is not limited to plans.
func (c caller) owns(job string) bool {
	return len(c.scope.Plans) == 0 || c.scope.Covers(c.ownerOf(job))
}

// names reports whether one of the caller's places has the job or its prefix, in any queue, or the caller has no limit.
func (c caller) names(job string) bool {
	return c.anyPlace(func(_, j string) bool { return jobname.Matches(j, job) })
}

// touches reports whether the caller's roles apply to at least one job of a queue.
func (c caller) touches(queue string) bool {
	return c.anyPlace(func(q, _ string) bool { return q == queue })
}

// sees reports whether the caller may know about a queue, a handler, or a job of a queue. The other name is "".
func (c caller) sees(queue, job string) bool {
	return c.anyPlace(func(q, j string) bool { return placeHas(q, j, queue, job) }) && (job == "" || c.owns(job))
}

// placeHas reports whether the place q/j has a part of what a filter's queue and job select. Both may be "".
func placeHas(q, j, queue, job string) bool {
	return (queue == "" || q == queue) && (job == "" || j == "" || jobname.Matches(j, job))
}

// anyPlace reports whether one of the caller's places matches, or it has no limit.
func (c caller) anyPlace(matches func(queue, job string) bool) bool {
	return !c.limited() || slices.ContainsFunc(c.places, func(place string) bool {
		queue, job, _ := strings.Cut(place, "/")
		return matches(queue, job)
	})
}

// allow is covers with an error.
func (c caller) allow(queue, job string) error {
	switch {
	case c.covers(queue, job):
		return nil
	case job == "":
		return c.outside(fmt.Sprintf("the whole queue %.100q", queue))
	}
	return c.outside(fmt.Sprintf("job %.100q of queue %.100q", job, queue))
}

func (c caller) outside(what string) error {
	reach := strings.Join(c.places, ", ")
	if len(c.scope.Plans) > 0 {
		reach = "its handlers of plan " + strings.Join(c.scope.Plans, " or ") + " in " + reach
	}
	return fmt.Errorf("%w: this concerns %s, but token %s is limited to %s", errForbidden, what, c.name, reach)
}

// credential is a token with its rights.
type credential struct {
	digest [sha256.Size]byte
	caller caller
}

// SetTokens replaces the server's tokens with c.Token and c.Tokens. It may be called while the server runs. Without any
// token, every client has full access.
func (s *Server) SetTokens(c config.Admin) {
	var all []credential
	if c.Token != "" {
		owner := caller{name: mainToken, roles: ownerRoles}
		if s.config.Deploy {
			owner.roles |= deploy
		}
		all = append(all, credential{sha256.Sum256([]byte(c.Token)), owner})
	}
	for name, t := range c.Tokens {
		named := caller{name: name, roles: rolesOf(t), places: slices.Clone(t.Queues), ownerOf: s.ownerOf}
		if len(t.Plans) > 0 && !named.limited() { // only a program can make such a Token, and it must not get all rights
			named.places = []string{"/"}
		}
		if named.limited() {
			named.scope = shipping.Scope{Token: name, Plans: slices.Clone(t.Plans), Customer: t.Customer}
		}
		all = append(all, credential{sha256.Sum256([]byte(t.Token)), named})
	}
	s.credentials.Store(&all)
}

func rolesOf(t config.Token) (roles role) {
	for i, name := range roleNames {
		if slices.Contains(t.Roles, name) {
			roles |= 1 << i
		}
	}
	if roles&details != 0 {
		roles |= read
	}
	return roles
}

// identify compares digests, so that its duration reveals nothing about the tokens.
func (s *Server) identify(r *http.Request) (found caller) {
	all := *s.credentials.Load()
	switch {
	case isLocal(r):
		return caller{name: viaSocket, roles: ownerRoles | deploy}
	case len(all) == 0:
		return caller{name: noToken, roles: ownerRoles}
	}
	given, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	digest := sha256.Sum256([]byte(given))
	for _, c := range all {
		if ok && subtle.ConstantTimeCompare(digest[:], c.digest[:]) == 1 {
			found = c.caller
		}
	}
	return found
}

// withCaller puts the caller into the context of each request.
func (s *Server) withCaller(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, s.identify(r))))
	})
}

// rightsChanged reports whether a reload has changed or removed the token of an open request.
func (s *Server) rightsChanged(r *http.Request) bool {
	was, is := callerOf(r), s.identify(r)
	return was.roles != is.roles || !slices.Equal(was.places, is.places) || !reflect.DeepEqual(was.scope, is.scope)
}

// rights is the answer to GET /v1/token.
type rights struct {
	Name     string   `json:"name"`
	Roles    []string `json:"roles"`
	Queues   []string `json:"queues"`
	Plans    []string `json:"plans,omitempty"`
	Customer string   `json:"customer,omitempty"`
}

func (s *Server) token(w http.ResponseWriter, r *http.Request) {
	c := callerOf(r)
	s.answer(w, http.StatusOK, rights{c.name, c.roles.names(), orEmpty(c.places).Items, c.scope.Plans, c.scope.Customer})
}
