//go:build wasip1

package main

import (
	"github.com/go-playground/validator/v10"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

type order struct {
	Name  string `validate:"required"`
	Email string `validate:"email"`
}

var validate = validator.New()

func handle(m *guesthand.Message) error {
	return validate.Struct(order{string(m.Payload()), "a@example.com"})
}
