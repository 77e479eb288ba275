package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
)

// Drivers check the settings that only they know.
func TestDriverSettings(t *testing.T) {
	for _, tt := range []struct{ broker, want string }{
		{"driver = \"embedded\"\nlisten = \"127.0.0.1:4222\"", ""},
		{"driver = \"embedded\"\nlisten = \"0.0.0.0:4222\"", `b.listen: "0.0.0.0:4222" is not loopback, so producers must log in; add user and password`},
		{"driver = \"embedded\"\npassword = \"env:S\"", `b.password: needs a user; add user = "NAME"`},
		{"driver = \"nats\"\nurl = \"nats://h\"\nuser = \"u\"", `b.user: needs a password; add password = "env:NAME"`},
		{"driver = \"nats\"\nurl = \"nats://h\"\nuser = \"u\"\npassword = \"env:S\"\ncredentials = \"f\"", "b.credentials: cannot be used together with user and password"},
		{"driver = \"nats\"\nurl = \"nats://h\"\ninbox = \"_INBOX.>\"", `b.inbox: "_INBOX.>" is not a prefix for inboxes`},
		{"driver = \"nats\"\nurl = \"nats://h\"\nreplies = [\"$$JS.API\"]", `b.replies: "$$JS.API" is not a prefix for reply addresses`},
		{"driver = \"rabbitmq\"\nurl = \"amqp://h\"\nreplies = [\"guesthand.q\"]", `b.replies: "guesthand.q" is not a prefix`},
		{"driver = \"rabbitmq\"\nurl = \"amqp://h\"\nreplies = [\"\"]", `b.replies: "" is not a prefix`},
		{"driver = \"rabbitmq\"\nurl = \"amqp://h\"\nreplies = [\"a.*\"]", `b.replies: "a.*" is not a prefix`},
		{"driver = \"redis\"\nurl = \"redis://h\"\npassword = \"env:S\"", ""},
		{"driver = \"redis\"\nurl = \"redis://h\"\nuser = \"u\"", "b.user: needs a password"},
		{"driver = \"postgres\"\nurl = \"postgres://h/d\"\nschema = \"a b\"", `b.schema: "a b" is not a schema name`},
		{"driver = \"cloudflare\"\naccount = \"x\"", `b: has no token; add one such as token = "env:CLOUDFLARE_API_TOKEN"`},
	} {
		text := "[brokers.b]\n" + tt.broker + "\n[queues.q]\nbroker = \"b\"\nretry = {}\n"
		_, err := config.Parse("", []byte(text), func(string) (string, bool) { return "secret", true }, StandardKinds)
		if tt.want == "" && err != nil || tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s\ngot %v, want %q", tt.broker, err, tt.want)
		}
	}
}

func TestAddedDrivers(t *testing.T) {
	mine, memory := &drivers.Kind{Name: "mine"}, &drivers.Kind{Name: "memory"}
	g := &Globals{Drivers: []*drivers.Kind{mine, memory}}
	for name, want := range map[string]*drivers.Kind{"mine": mine, "memory": memory, "embedded": StandardKinds[0], "other": nil} {
		if got := g.KindOf(name); got != want {
			t.Errorf("KindOf(%q) = %+v, want %+v", name, got, want)
		}
	}
	if got, want := len(g.Kinds()), len(StandardKinds)+1; got != want || slices.Contains(StandardKinds, memory) {
		t.Errorf("Kinds() has %d drivers, want %d and an unchanged standard table", got, want)
	}
}
