package webhooks

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/whose"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
)

// plainQueue drops no duplicates.
type plainQueue struct{ drivers.Queue }

func (plainQueue) Info() drivers.Info { return drivers.Info{} }

func TestWhatABrokerAnswers(t *testing.T) {
	c := stagetest.Must(parse("verify = 'github'", "key"))(t)
	var failure error
	site := &feature.Site{Config: func() *config.Config { return c }, Log: slog.New(slog.DiscardHandler),
		Owners: func(string) whose.Owner { return whose.Owner{} },
		Queue:  func(context.Context, string) (drivers.Queue, error) { return plainQueue{}, nil },
		Send: func(ctx context.Context, _ string, ms []drivers.Message) ([]drivers.Sent, error) {
			stagetest.Equal(t, "the key for a broker without keys", ms[0].Key, "")
			return []drivers.Sent{{ID: ms[0].ID, Err: failure}}, ctx.Err()
		}}
	w := stagetest.Must(open(t.Context(), site))(t).Value.(*Webhooks)
	gone, hangUp := context.WithCancel(t.Context())
	hangUp()
	for _, tc := range []struct {
		body    io.Reader
		failure error
		want    string
	}{
		{strings.NewReader(""), nil, "<nil> "},
		{strings.NewReader(""), drivers.ErrTooLarge, tooLarge.text + " close"},
		{strings.NewReader(""), drivers.ErrFull, notStored.text + " close"},
		{iotest.ErrReader(io.ErrUnexpectedEOF), nil, "unexpected EOF close"},
	} {
		r := &api.Request{Request: httptest.NewRequestWithContext(gone, http.MethodPost, "/", tc.body), Writer: httptest.NewRecorder()}
		r.SetPathValue("webhook", "w")
		r.Header.Set("X-GitHub-Delivery", "e")
		r.Header.Set("X-Hub-Signature-256", "sha256="+hex.EncodeToString(sum("sha256", "key", "")))
		failure = tc.failure
		_, err := serve(w, r)
		stagetest.Equal(t, "the error and the header Connection", fmt.Sprint(err, " ", r.Writer.Header().Get("Connection")), tc.want)
	}
}

func TestSettingsOfAWebhook(t *testing.T) {
	stagetest.Equal(t, "the defaults", mustParse(t, "verify = 'hmac'\nsignature = 'X-Mac'\nheaders = ['X-Kind']", "key"),
		&hook{Name: "w", Queue: "q", Job: "j", Verify: "hmac", Secret: "key", Signature: "X-Mac", Hash: "sha256", MaxSize: 1 << 20,
			Headers: []string{"Content-Type", "X-Kind", "X-Mac"}, Rate: config.Rate{N: 1000, Per: time.Second}})
	const other = "verify = 'github'\n[webhooks.%s]\nverify = 'github'\nsecret = 'env:S'\n%s"
	for lines, want := range map[string]string{
		"verify = 'github'\nsignature = 'X-Mac'":               `only for verify = "hmac"`,
		"signature = 'X-Mac'":                                  "has no verify",
		"verify = 'github'\nheaders = ['a b']":                 "is not a provider's header",
		"verify = 'github'\nmax_size = '1023B'":                "max_size",
		fmt.Sprintf(other, "'a b'", "queue = 'q'\njob = 'j'"):  "is not a name for a webhook",
		fmt.Sprintf(other, "x", "queue = 'absent'\njob = 'j'"): "absent",
		fmt.Sprintf(other, "x", "job = 'j'"):                   "has no queue",
		fmt.Sprintf(other, "x", "queue = 'q'"):                 "has no job",
		"verify = 'standard'":                                  "whsec_",
	} {
		if _, err := parse(lines, "whsec_"); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: %v; want only %q", lines, err, want)
		}
	}
}

func TestWebhooksNeedAListener(t *testing.T) {
	for admin, want := range map[string]bool{"listen = 'none'": true, "listen = '127.0.0.1:7070'": false,
		"listen = 'none'\nwebhook_listen = '127.0.0.1:7071'": false} {
		c := stagetest.Must(parse("verify = 'github'\n[admin]\n"+admin, "key"))(t)
		stagetest.Equal(t, "there is a warning with "+admin,
			strings.Contains(fmt.Sprint(c.Warnings), "no provider can reach this host"), want)
	}
}
