package egress_test

import (
	"io"
	"log"
)

// quiet discards the test servers' errors about handshakes that are meant to fail.
var quiet = log.New(io.Discard, "", 0)
