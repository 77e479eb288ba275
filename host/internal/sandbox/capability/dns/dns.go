// Package dns is the capability to look up the addresses of servers. It has no key: a handler may look up the names that
// its other capabilities let it reach.
//
// Applications check an address, and then connect to it. Grants list names, so the other capabilities ask NamesOf.
package dns

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

const (
	maxLookups   = 10_000 // in a run
	maxAddresses = 32     // of a name
	timeout      = 10 * time.Second
)

// Kind describes the capability. The answer has a line for each address, and none if the name does not exist.
var Kind = &capability.Kind{
	Name: "dns", Begin: begin, ListsAddresses: true, MaxOpen: 256,
	Ops: []*capability.Op{{Name: "dns_lookup", Effect: capability.Reads, Concurrent: true, Incidental: true, Optional: true,
		Noted: capability.TargetAsText}},
}

// Grant follows from a handler's other grants.
type Grant struct {
	Through  []*capability.Kind // their sessions are Reachers
	Database string             // a name that has no address, because the host has the connections
}

// Lookup returns the addresses of a name. With none and no error, the guest is told to use the name.
type Lookup func(ctx context.Context) ([]netip.Addr, error)

// Reacher is a Session that connects to servers.
type Reacher interface {
	// LookupOf returns nil if the handler may not reach a name, which is in canonical form.
	LookupOf(name string) Lookup
}

type session struct {
	run     capability.Run
	grant   *Grant // nil in a test that has stand-ins for the servers
	lookups int
	known   *known
}

var _ capability.Renewer = (*session)(nil)

func begin(k *capability.Kind, r capability.Run, grant any) capability.Session {
	s := &session{run: r, known: new(known)}
	s.grant, _ = grant.(*Grant)
	if kept := r.Kept(k); kept != nil { // libraries keep addresses for later messages
		if *kept == nil {
			*kept = s.known
		}
		s.known = (*kept).(*known)
	}
	return s
}

// Admit implements capability.Session.
func (s *session) Admit(x *capability.Exchange) error {
	if s.grant == nil || strings.EqualFold(x.Target, s.grant.Database) {
		return capability.ErrSkipped
	}
	if s.lookups++; s.lookups > maxLookups {
		return fmt.Errorf("%w: a run may look up %d names", capability.ErrTooLarge, maxLookups)
	}
	name, _, err := egress.CanonicalHost(x.Target)
	if err != nil {
		return fmt.Errorf("%w: the name %.100q %w", capability.ErrNotGranted, x.Target, err)
	}
	x.Target = name
	for _, k := range s.grant.Through {
		if lookup := s.run.Session(k).(Reacher).LookupOf(name); lookup != nil {
			x.Own = lookup
			return nil
		}
	}
	why := name + " is not in tcp.allow or http.allow"
	if s.grant.Database != "" {
		why += "; for the database, use the host " + s.grant.Database
	}
	return fmt.Errorf("%w: %s", capability.ErrNotGranted, why)
}

// Do implements capability.Session.
func (*session) Do(ctx context.Context, x *capability.Exchange) (a capability.Answer, err error) {
	if x.Copied != nil {
		x.Copied()
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	addrs, err := x.Own.(Lookup)(ctx)
	failed, _ := errors.AsType[*net.DNSError](err)
	switch {
	case failed != nil && failed.IsNotFound:
		return a, nil
	case failed != nil: // its own text has the host's name server
		return a, fmt.Errorf("%w: look up %s: the name server has failed or did not answer", capability.ErrUnavailable, x.Target)
	case err != nil:
		return a, err
	case len(addrs) == 0:
		return a, capability.ErrSkipped
	}
	for _, addr := range addrs[:min(len(addrs), maxAddresses)] {
		a.Body = fmt.Appendln(a.Body, addr.Unmap())
	}
	return a, nil
}

// Answered implements capability.Session. It also sees the answers of a replay.
func (s *session) Answered(x *capability.Exchange) {
	switch {
	case x.Err == nil:
		s.run.Started(x.Kind).LoadOrStore(usedKey, true)
		s.known.add(x.Target, string(x.Answer.Body))
	case errors.Is(x.Err, capability.ErrNotGranted) && len(s.grant.Through) == 0:
		s.run.Refused(x.Kind.RefusalOf(x.Err, false))
	}
}

// Renew implements capability.Renewer.
func (s *session) Renew() { s.lookups = 0 }

// Used reports whether a run of this module has looked up a name. If not, requests need not look for addresses.
func Used(r capability.Run) bool {
	_, used := r.Started(Kind).Load(usedKey)
	return used
}

const usedKey = "used"

// NamesOf returns the names for which the guest was given an address, the latest first.
func NamesOf(r capability.Run, addr netip.Addr) (names []string) {
	for _, e := range slices.Backward(r.Session(Kind).(*session).known.entries) {
		if slices.Contains(e.addrs, addr) {
			names = append(names, e.name)
		}
	}
	return names
}

// maxKnown is how many answers an instance keeps. They take less than a megabyte.
const maxKnown = 512

// known has the latest answers.
type known struct{ entries []entry }

type entry struct {
	name  string
	addrs []netip.Addr
}

func (k *known) add(name, answer string) {
	e := entry{name: name}
	for line := range strings.FieldsSeq(answer) {
		if addr, err := netip.ParseAddr(line); err == nil { // a test's answer may be any text
			e.addrs = append(e.addrs, addr)
		}
	}
	k.entries = slices.DeleteFunc(k.entries, func(old entry) bool { return old.name == name && slices.Equal(old.addrs, e.addrs) })
	k.entries = append(k.entries[max(0, len(k.entries)+1-maxKnown):], e)
}

// Clone implements capability.Cloner.
func (k *known) Clone() any { return &known{slices.Clone(k.entries)} }
