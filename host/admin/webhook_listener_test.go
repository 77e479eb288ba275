package admin_test

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// withoutStore can take webhooks, but no other work.
type withoutStore struct{ fake }

func (*withoutStore) Unready(context.Context) []string            { return []string{"the store is away"} }
func (*withoutStore) UnreadyForWebhooks(context.Context) []string { return nil }

// This listener faces the internet, so it shows neither the dashboard nor the API, even to a valid token.
func TestListenerForWebhooksOffersOnlyProbes(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	const token = "the operator's token"
	s := admin.NewServer(&withoutStore{}, config.Admin{Token: token}, slog.New(slog.DiscardHandler))
	ctx, stop := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, api.WebhookListener{Listener: l}) }()
	for call, want := range map[string]int{
		"GET /healthz": http.StatusOK, "HEAD /readyz": http.StatusOK, "POST /healthz": http.StatusNotFound, "GET /": http.StatusNotFound,
		"GET /v1/token": http.StatusNotFound, "POST /v1/queues/q/jobs/job": http.StatusNotFound,
	} {
		method, path, _ := strings.Cut(call, " ")
		status, answer := request(t, method, "http://"+l.Addr().String()+path, "", map[string]string{"Authorization": "Bearer " + token})
		if status != want {
			t.Errorf("%s has the status %d, want %d: %.200s", call, status, want, answer)
		}
	}
	stop()
	if err := <-served; err != nil {
		t.Errorf("Serve(): %v", err)
	}
}
