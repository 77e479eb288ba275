package admin_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
)

// reloadThrough asks a server to reload.
func reloadThrough(t *testing.T, s *admin.Server) (admin.Reloaded, error) {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	l, err := admin.ListenSocket(t.Context(), socket)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(t.Context(), l) }()
	t.Cleanup(func() {
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	c, err := admin.DialSocket(t.Context(), socket)
	if err != nil {
		t.Fatal(err)
	}
	return c.Reload(t.Context())
}

func TestReloadTellsTheOutcome(t *testing.T) {
	s := newServer(&fake{})
	s.OnReload(func(context.Context) (admin.Reloaded, error) {
		return admin.Reloaded{Applied: []string{"drain"}, Errors: []string{"handler j: too little memory"}}, nil
	})
	want := admin.Reloaded{Applied: []string{"drain"}, NeedsRestart: []string{}, Errors: []string{"handler j: too little memory"}}
	if got, err := reloadThrough(t, s); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestReloadTellsTheError(t *testing.T) {
	wrong := &config.Error{Issues: []config.Issue{{File: "config.toml", Key: "drain", Text: "not a duration"}}}
	for _, c := range []struct {
		cause, want error
		text        string
	}{
		{wrong, drivers.ErrInvalid, "not a duration"},
		{fmt.Errorf("it is stopping: %w", drivers.ErrClosed), drivers.ErrClosed, "it is stopping"},
		{nil, drivers.ErrUnsupported, "cannot read its configuration again"},
	} {
		s := newServer(&fake{})
		if c.cause != nil {
			s.OnReload(func(context.Context) (admin.Reloaded, error) { return admin.Reloaded{}, c.cause })
		}
		if _, err := reloadThrough(t, s); !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("got %v, want %v with %q", err, c.want, c.text)
		}
	}
}
