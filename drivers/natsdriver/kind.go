package natsdriver

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/settings"
)

// Kind describes this driver to the host.
var Kind = drivers.Kind{
	Name: "nats", System: "nats", Values: true, Fair: true, Keys: true, Priorities: true,
	Settings: settings.WithTLS([]drivers.Setting{
		{Name: "url", Form: drivers.URL, Login: true, Required: true, Several: true, Example: "nats://127.0.0.1:4222",
			Schemes: []string{"nats", "tls", "ws", "wss"}},
		{Name: "credentials", Form: drivers.Path, Example: "nats.creds"},
		{Name: "user", Login: true, Example: "guesthand"},
		{Name: "password", Form: drivers.Secret, Login: true},
		{Name: "inbox", Example: "_INBOX_guesthand", Check: checkInbox},
		{Name: "domain", Example: "hub", Check: checkDomain},
		{Name: "queue_size", Form: drivers.Size, Example: "1GiB"},
		{Name: "store_size", Form: drivers.Size, Example: "64MiB"},
		{Name: "replicas", Form: drivers.Integer, Most: 5},
		settings.Replies(),
	}),
	Names: []string{"stream", "subject", "consumer", "dead_stream"},
	Check: func(s drivers.Settings) (string, error) {
		if s.Text("credentials") != "" && s.Text("user") != "" {
			return "credentials", errors.New("cannot be used together with user and password; remove one of them")
		}
		if key, err := settings.CheckTLS(s, ""); err != nil { // the client uses TLS if it has one of the files
			return key, err
		}
		return settings.Login(s)
	},
	Open: func(ctx context.Context, s drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		return Open(ctx, Options{URL: s.Text("url"), Credentials: s.Text("credentials"),
			User: s.Text("user"), Password: s.Text("password"), InboxPrefix: s.Text("inbox"),
			Replies: s.List("replies"), Replicas: s.Integer("replicas"),
			CA: s.Text("ca"), Cert: s.Text("cert"), Key: s.Text("key"),
			Domain: s.Text("domain"), QueueSize: sizeOf(s.Text("queue_size")), StoreSize: sizeOf(s.Text("store_size")),
			Name: "guesthand " + o.Broker, Worker: o.Worker, Logger: o.Logger, source: o.Source})
	},
}

var inboxPrefix = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

func checkInbox(s string) error {
	if !inboxPrefix.MatchString(s) {
		return errors.New("is not a prefix for inboxes; " +
			"write a subject such as _INBOX_guesthand, without wildcards or a dot at the end")
	}
	return nil
}

func checkDomain(s string) error {
	if strings.ContainsAny(s, " \t\r\n.*>") {
		return errors.New("is not a JetStream domain; write a name such as hub, without dots, spaces or wildcards")
	}
	return nil
}

var sizeForm = regexp.MustCompile(`^([0-9]{1,19}) ?(|[KMGT]iB)$`)

// sizeOf converts the text of a drivers.Size into bytes. It returns 0 if the text is not a size.
func sizeOf(s string) int64 {
	parts := sizeForm.FindStringSubmatch(s)
	if parts == nil {
		return 0
	}
	n, _ := digits(parts[1]) // the pattern has matched only digits
	return int64(n) << (10 * slices.Index([]string{"", "KiB", "MiB", "GiB", "TiB"}, parts[2]))
}
