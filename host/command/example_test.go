package command_test

import (
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/command"
)

// This is the whole main function of a guesthand with one more driver. A configuration selects that driver with
// driver = "mine". The memory driver stands in for your own package here; package drivers says what a driver must do.
func Example() {
	mine := memdriver.Kind
	mine.Name = "mine"
	command.Main(command.Options{Drivers: []*drivers.Kind{&mine}})
}
