package host_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
)

const exampleConfig = `
plugins = "."
[brokers.local]
driver = "memory"
[queues.default]
broker = "local"
`

// A program embeds the host, deploys a handler, and waits for a message.
//
// The host compiles each new module in a second process of this program, under limits. See Options.Compiler.
// admin.NewServer adds the API and the dashboard.
func Example() {
	dir, err := os.MkdirTemp("", "guesthand")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	// The program links only the drivers that it names. Paths are relative to the file.
	c, err := config.Parse(filepath.Join(dir, "config.toml"), []byte(exampleConfig), os.LookupEnv, []*drivers.Kind{&memdriver.Kind})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	h, err := host.New(ctx, host.Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Fatal(err)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- h.Run(ctx) }()

	err = deployAndSend(ctx, h)
	stop() // Run lets the running messages finish
	if err := errors.Join(err, <-stopped, h.Close(context.Background())); err != nil {
		log.Fatal(err)
	}
	// Output: success: ADA
}

func deployAndSend(ctx context.Context, h *host.Host) error {
	module, err := os.ReadFile("../abi/guest/wat/handler.wasm") // answers in capitals
	if err != nil {
		return err
	}
	if err := h.Deploy("shout", module); err != nil {
		return err
	}
	sent, err := h.Send(ctx, "default", []drivers.Message{{Job: "shout", Payload: []byte("Ada")}})
	if err != nil {
		return err
	}
	if sent[0].Err != nil {
		return sent[0].Err
	}
	last, err := h.End(ctx, "default", sent[0].ID)
	if err != nil {
		return err
	}
	fmt.Printf("%s: %s\n", last.Outcome, last.Result)
	return nil
}
