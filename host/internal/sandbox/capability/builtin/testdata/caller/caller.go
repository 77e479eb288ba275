// Package caller is a handler that makes the calls which its payload lists.
package caller

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Handle reads lines of NAME|TARGET|BODY|MS, and writes a line with each answer or error.
func Handle(m *guesthand.Message) error {
	for line := range strings.SplitSeq(string(m.Payload()), "\n") {
		f := strings.Split(line, "|")
		ms, err := strconv.Atoi(f[3])
		if err != nil {
			return err
		}
		answer, err := guesthand.Call(f[0], f[1], []byte(f[2]), time.Duration(ms)*time.Millisecond)
		if code := guesthand.HostError(0); errors.As(err, &code) {
			answer = []byte(code.Error())
		}
		if _, err := fmt.Fprintf(m, "%s\n", answer); err != nil {
			return err
		}
	}
	return nil
}
