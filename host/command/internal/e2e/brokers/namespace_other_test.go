//go:build !linux

package brokers_test

import (
	"errors"
	"net"
)

func listenIn(_, _ string) (net.Listener, error) { return nil, errors.ErrUnsupported }
