//go:build !wasip1

package lambda

import guesthand "github.com/guesthand/guesthand/abi/guest/go"

func readAttribute(name string, dst []byte) int {
	value, _ := guesthand.Attribute(name)
	copy(dst, value)
	return len(value)
}

func readPayload(m *guesthand.Message, dst []byte) int { return copy(dst, m.Payload()) }
