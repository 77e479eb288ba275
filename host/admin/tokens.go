package admin

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// caller is the client of a request, with what the server's own routes show it.
type caller struct{ api.Caller }

// ownerRoles are the roles of [admin] token. They need not name inspect, because operate has its rights.
const ownerRoles = api.Send | api.Read | api.Operate

// The names of callers without a named token. The configuration allows no brackets in a name.
const (
	mainToken = "[admin]"
	noToken   = "[none]"
	viaSocket = "[socket]"
)

func callerIn(ctx context.Context) caller { return caller{api.CallerIn(ctx)} }

func callerOf(r *http.Request) caller { return callerIn(r.Context()) }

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
		owner := caller{api.Caller{Name: mainToken, Roles: ownerRoles}}
		if s.config.Deploy {
			owner.Roles |= api.Deploy
		}
		all = append(all, credential{sha256.Sum256([]byte(c.Token)), owner})
	}
	for name, t := range c.Tokens {
		named := caller{api.Caller{Name: name, Roles: api.RolesOf(t), Places: slices.Clone(t.Queues), OwnerOf: s.ownerOf}}
		if len(t.Plans) > 0 && !named.Limited() { // only a program can make such a Token, and it must not get all rights
			named.Places = []string{"/"}
		}
		if named.Limited() {
			named.Scope = ownership.Scope{Token: name, Plans: slices.Clone(t.Plans), Customer: t.Customer}
		}
		all = append(all, credential{sha256.Sum256([]byte(t.Token)), named})
	}
	s.credentials.Store(&all)
}

// identify compares digests, so that its duration reveals nothing about the tokens.
func (s *Server) identify(r *http.Request) (found caller) {
	all := *s.credentials.Load()
	switch {
	case isLocal(r):
		return caller{api.Caller{Name: viaSocket, Roles: ownerRoles | api.Deploy}}
	case len(all) == 0:
		return caller{api.Caller{Name: noToken, Roles: ownerRoles}}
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

// withCaller puts the caller into the context of each request, and masks the answers for a customer's token.
func (s *Server) withCaller(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := s.identify(r)
		r = r.WithContext(api.WithCaller(r.Context(), c.Caller))
		if c.Scope.OnlyCustomer() != "" {
			w = &masked{ResponseWriter: w, server: s, request: r}
		}
		next.ServeHTTP(w, r)
	})
}

// rightsChanged reports whether a reload has changed or removed the token of an open request.
func (s *Server) rightsChanged(r *http.Request) bool {
	was, is := callerOf(r), s.identify(r)
	return was.Roles != is.Roles || !slices.Equal(was.Places, is.Places) || !reflect.DeepEqual(was.Scope, is.Scope)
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
	s.answer(w, http.StatusOK, rights{c.Name, c.Roles.Names(), api.ListOf(c.Places).Items, c.Scope.Plans, c.Scope.Customer})
}
