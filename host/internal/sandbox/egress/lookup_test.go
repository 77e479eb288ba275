package egress_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// Nothing is dialled here but the test's name server.
func TestLookup(t *testing.T) {
	_, resolver := newDNS(t, map[string][]string{
		"inner.example": {"10.0.0.1"}, "mixed.example": {"10.0.0.1", "93.184.216.34"},
	})
	for _, tt := range []struct{ allow, name, want string }{
		{"http://inner.example:81", "inner.example", "[10.0.0.1]"},
		{"*.example", "inner.example", "[10.0.0.1]"},
		{"mixed.example", "inner.example", "no lookup"},
		{"*", "mixed.example", "[93.184.216.34]"},
		{"*", "inner.example", "[] not granted: inner.example has no public address"},
	} {
		got := "no lookup"
		if lookup := egress.New(egress.Options{Allow: targets(t, tt.allow), Resolver: resolver}).LookupOf(tt.name); lookup != nil {
			got = fmt.Sprint(lookup(t.Context()))
		}
		if !strings.HasPrefix(got, tt.want) {
			t.Errorf("with %s, the lookup of %s = %s, want %s", tt.allow, tt.name, got, tt.want)
		}
	}
}
