package signals_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/user"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/signals"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

const settings = `
ledger.payloads = "4KiB"
queues.other.broker = "b"
admin.tokens.reader = { token = "env:READER", roles = ["read"] }
`

func traces(c featuretest.Client, query string) []signals.Trace {
	return featuretest.Read[api.List[signals.Trace]](c.Call("GET /v1/queues/q/signals?"+query, nil)).Items
}

func TestTraceOfASignal(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a"), s.Start("b")
		waited := strings.Fields("a b c d e f g h i j k")
		gone, hangUp := context.WithCancel(signals.From(t.Context(), "shop", "127.0.0.1"))
		hangUp()
		featuretest.Of[signals.Signals](a).Note(gone, "q", "paid", bytes.Repeat([]byte("x"), 2000), waited)
		want := signals.Trace{At: time.Now().UTC(), Name: "paid", Sender: "shop", Client: "127.0.0.1", Waiting: 11, Waited: waited[:10]}
		checktest.Equal(t, "what a reader sees", traces(b.As("READER"), ""), []signals.Trace{want})
		m := traces(b.Client, "")[0].Message
		checktest.Equal(t, "the kept bytes and the size of the payload", []int{len(m.Payload), m.Size}, []int{1024, 2000})
		checktest.Equal(t, "the traces of another queue", b.Call("GET /v1/queues/other/signals", nil).Body, `{"items":[]}`+"\n")

		featuretest.Of[signals.Signals](s.Command("c")).Note(t.Context(), "q", "by hand", nil, nil)
		sender := "c"
		if u, err := user.Current(); err == nil {
			sender = u.Username + " on c"
		}
		checktest.Equal(t, "the trace of a command", traces(b.As("READER"), "limit=1"),
			[]signals.Trace{{At: time.Now().UTC(), Name: "by hand", Sender: sender, Waited: []string{}}})
	})
}

func TestSelectingTraces(t *testing.T) {
	featuretest.Run(t, settings, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		for _, one := range [][3]string{{"Paid/1", "shop", "m"}, {"paid/2", "bank", "n"}, {"sent", "shop", "m"}} {
			featuretest.Of[signals.Signals](a).Note(signals.From(t.Context(), one[1], ""), "q", one[0], nil, one[2:])
		}
		for query, want := range map[signals.Query]string{{Limit: 9}: "sent paid/2 Paid/1", {Limit: 2}: "sent paid/2",
			{Search: " PAID ", Limit: 9}: "paid/2 Paid/1", {Search: "ban", Limit: 9}: "paid/2", {ID: "m", Limit: 9}: "sent Paid/1",
			{Search: "paid", ID: "m", Limit: 1}: "Paid/1", {Search: "sentshop", Limit: 9}: ""} {
			var names []string
			for _, one := range traces(a.Client, query.Values().Encode()) {
				names = append(names, one.Name)
			}
			checktest.Equal(t, fmt.Sprintf("the signals for %+v", query), strings.Join(names, " "), want)
		}
		all := checktest.Must(featuretest.Of[signals.Signals](a).Signals(t.Context(), signals.Query{Queue: "q"}))(t)
		checktest.Equal(t, "the traces without a limit", len(all), 3)
		a.Call("GET /v1/queues/q/signals?limit=0", nil).Refused(400, "is not a positive number")
		a.Call("GET /v1/queues/absent/signals", nil).Refused(404, "absent")
	})
}

func TestSecretsOfDurableHandlersAreMasked(t *testing.T) {
	const secret = "handlers.job = { durable = true, secrets.KEY = 'env:SECRET' }\n"
	featuretest.Run(t, settings+"handlers.effects.redact = ['/card']", func(t *testing.T, s *featuretest.Site) {
		knows, lacks, name := s.Start("a", secret), s.Start("b"), "paid/"+featuretest.Env("SECRET")
		masked := func(h *featuretest.Host) bool { return traces(h.Client, "")[0].Name != name }
		featuretest.Of[signals.Signals](lacks).Note(t.Context(), "q", name, []byte(`{"card":1}`), nil)
		checktest.Equal(t, "who masks a name that was stored in the clear", []bool{masked(knows), masked(lacks)}, []bool{true, false})
		checktest.Equal(t, "a payload that only another handler redacts", string(traces(lacks.Client, "")[0].Message.Payload), `{"card":1}`)
		for _, sender := range []interface{ Features() feature.Parts }{knows, s.Command("c", secret)} {
			featuretest.Of[signals.Signals](sender).Note(t.Context(), "q", name, nil, nil)
			checktest.Equal(t, "the name is stored with a mask", masked(lacks), true)
		}
	})
}

func TestSignalsWithoutAStore(t *testing.T) {
	featuretest.Run(t, "store = false\nbrokers.bare.driver = 'bare'\nqueues.bare.broker = 'bare'", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Call("GET /v1/queues/bare/signals", nil).Refused(http.StatusUnprocessableEntity, "broker bare cannot keep signals")
		for _, err := range []error{nil, errors.New("the store is down")} {
			s.FailBucket("guesthand.signals", err)
			featuretest.Of[signals.Signals](a).Note(t.Context(), "q", "paid", nil, nil)
			checktest.Equal(t, "the host has warned", strings.Contains(a.Log.String(), "has left no trace"), err != nil)
		}
		a.Call("GET /v1/queues/q/signals", nil).Refused(http.StatusBadGateway, "the store is down")
	})
}
