//go:build wasip1

package guestnet

import (
	"context"
	"errors"
	"net"
)

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := connect(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &direct{c}, nil
}

func dialTLS(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := connect(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if err := c.startTLS(ctx, ""); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// halfCloser is a connection whose sending side can end alone.
type halfCloser interface {
	net.Conn
	CloseWrite() error
}

// direct is a connection without a relay. It gets one if the library begins TLS.
type direct struct{ halfCloser }

func (d *direct) Write(b []byte) (int, error) {
	if server, ok := d.halfCloser.(*conn); ok && isClientHello(b) {
		near, far, err := pair()
		if err != nil {
			return 0, err
		}
		d.halfCloser = near
		err = errors.Join(near.SetReadDeadline(server.in.setDeadline(never)),
			near.SetWriteDeadline(server.out.setDeadline(never)))
		if err != nil {
			return 0, err
		}
		relays.start(func(ctx context.Context) error { return relay(ctx, far, server, nil) })
	}
	return d.halfCloser.Write(b)
}

// pair returns both ends of a connection. With net.Pipe, which has no buffer, both ends of TLS could wait to write.
func pair() (near, far *net.TCPConn, err error) {
	listener, err := net.ListenTCP("tcp4", nil)
	if err != nil {
		return nil, nil, err
	}
	defer listener.Close()
	if near, err = net.DialTCP("tcp4", nil, listener.Addr().(*net.TCPAddr)); err == nil {
		far, err = listener.AcceptTCP()
	}
	return near, far, err
}
