// Package builtin lists the capabilities that the host has.
package builtin

import (
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/dns"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/kv"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/signal"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/tcp"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/web"
)

// All has a line for each capability.
var All = []*capability.Kind{
	web.Kind,
	kv.Kind,
	send.Kind,
	signal.Kind,
	sql.Kind,
	tcp.Kind,
	dns.Kind,
}

// Named returns the Op with this name and its capability, or nil twice.
func Named(name string) (*capability.Kind, *capability.Op) {
	for _, k := range All {
		for _, op := range k.Ops {
			if op.Name == name {
				return k, op
			}
		}
	}
	return nil, nil
}

// Of returns the Op of a call from a record or a journal, and its capability.
func Of(name string) (*capability.Kind, *capability.Op) {
	if k, op := Named(name); op != nil {
		return k, op
	}
	return Named("")
}
