package tcp

import (
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

var _ capability.Rehearser = (*session)(nil)

// Rehearse implements capability.Rehearser.
func (*session) Rehearse(x *capability.Exchange) capability.Role {
	address, _, _ := strings.Cut(x.Target, "/")
	return capability.Role{Target: address, Answered: x.Op == closeOp}
}

// Leaves implements capability.Rehearser.
func (s *session) Leaves() string {
	if len(s.logins) > 0 {
		return "a TCP connection open"
	}
	return ""
}
