//go:build wasip1

package main

import (
	"context"

	"github.com/redis/go-redis/v9"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var client = redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"})

func handle(m *guesthand.Message) error {
	return client.Pipeline().Set(context.Background(), "name", m.Payload(), 0).Err()
}
