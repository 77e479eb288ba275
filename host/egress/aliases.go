// Package egress is kept only for compatibility. Package host/internal/sandbox/egress documents its names.
package egress

import (
	"net/netip"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

type (
	Networks = egress.Networks
	Request  = egress.Request
	Response = egress.Response
	Options  = egress.Options
	Signer   = egress.Signer
	Client   = egress.Client
	Proxy    = egress.Proxy
	Target   = egress.Target
	Style    = egress.Style
)

const (
	Plain = egress.Plain
	Raw   = egress.Raw
	Web   = egress.Web
)

var (
	ErrNotGranted  = egress.ErrNotGranted
	ErrTooLarge    = egress.ErrTooLarge
	ErrUnavailable = egress.ErrUnavailable
	ErrMalformed   = egress.ErrMalformed
	ErrTimedOut    = egress.ErrTimedOut
)

func CheckPrivate(network netip.Prefix) error { return egress.CheckPrivate(network) }

func New(o Options) *Client { return egress.New(o) }

func ValidHeaderName(name string) bool { return egress.ValidHeaderName(name) }

func ValidHeaderValue(value string) bool { return egress.ValidHeaderValue(value) }

func ParseTarget(s string) (Target, error) { return egress.ParseTarget(s) }

func CanonicalHost(host string) (string, netip.Addr, error) { return egress.CanonicalHost(host) }

func ServerOf(base, reference string) Target { return egress.ServerOf(base, reference) }
