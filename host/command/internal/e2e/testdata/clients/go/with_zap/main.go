//go:build wasip1

package main

import (
	"go.uber.org/zap"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var log = zap.Must(zap.NewProduction())

func handle(m *guesthand.Message) error {
	log.Info("order", zap.ByteString("name", m.Payload()))
	return nil
}
