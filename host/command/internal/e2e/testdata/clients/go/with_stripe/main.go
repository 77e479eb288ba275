//go:build wasip1

package main

import (
	"context"
	"net/http"
	"os"

	"github.com/stripe/stripe-go/v87"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var client = stripe.NewClient("made-up", stripe.WithBackends(stripe.NewBackendsWithConfig(&stripe.BackendConfig{URL: new(os.Getenv("API")), HTTPClient: http.DefaultClient})))

func handle(m *guesthand.Message) error {
	_, err := client.V1Customers.Create(context.Background(), &stripe.CustomerCreateParams{Name: new(string(m.Payload()))})
	return err
}
