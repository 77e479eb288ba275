package admin_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/abi/guest/go/client"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/config"
)

const exampleConfig = `
plugins = "."
[brokers.local]
driver = "memory"
[queues.default]
broker = "local"
[admin.tokens.shop]
token = "env:SHOP_TOKEN"
roles = ["send"]
queues = ["default/mail"]
`

// A program that embeds the host serves its API and dashboard, and an application sends to it.
func ExampleNewServer() {
	dir := orExit(os.MkdirTemp("", "guesthand"))
	defer os.RemoveAll(dir)
	secrets := func(name string) (string, bool) { return "example", name == "SHOP_TOKEN" }
	c := orExit(config.Parse(filepath.Join(dir, "config.toml"), []byte(exampleConfig), secrets, []*drivers.Kind{&memdriver.Kind}))

	ctx, stop := context.WithCancel(context.Background())
	logger := slog.New(slog.DiscardHandler)
	h := orExit(host.New(ctx, host.Options{Config: c, Logger: logger}))
	listener := orExit(net.Listen("tcp", "127.0.0.1:0"))
	stopped := make(chan error, 2)
	go func() { stopped <- h.Run(ctx) }()
	go func() { stopped <- admin.NewServer(h, c.Admin, logger).Serve(ctx, listener) }()

	jobs := orExit(client.New(client.Options{URLs: []string{"http://" + listener.Addr().String()}, Token: "example"}))
	for _, job := range []string{"mail", "refund"} {
		_, err := jobs.Send(ctx, "default", client.Message{Job: job})
		fmt.Println(job, err)
	}

	stop()
	if err := errors.Join(<-stopped, <-stopped, h.Close(context.Background())); err != nil {
		log.Fatal(err)
	}
	// Output:
	// mail <nil>
	// refund guesthand: not allowed: this concerns job "refund" of queue "default", but token shop is limited to default/mail
}

func orExit[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
