package redisdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	// sentinelEvery is the pause between two questions to the Sentinels.
	sentinelEvery = 500 * time.Millisecond
	// sentinelWait is how long a running driver waits for a Sentinel's answer.
	sentinelWait = time.Second
)

// sentinels follows the primary that a group of Sentinels has elected. It always asks all of them. The failover client
// of go-redis stays with one Sentinel, which may be cut off together with the old primary.
type sentinels struct {
	name    string // of the primary in the Sentinels' configuration
	addrs   []string
	clients []*redis.SentinelClient // one for each address
	primary atomic.Value            // its host:port; written by follow, read when a connection is opened
	epoch   int                     // the number of the failover that elected it; only find uses it
}

// newSentinels prepares the connections to the Sentinels. server is the options for the primary, whose host name is
// its name at the Sentinels.
func newSentinels(o Options, server redis.Options, dial connect.Dial) *sentinels {
	s := &sentinels{addrs: o.Sentinels}
	s.name, _, _ = net.SplitHostPort(server.Addr) // ParseURL has joined them
	for _, addr := range o.Sentinels {
		c := server
		c.Addr, c.DB, c.Dialer = addr, 0, dial
		c.CredentialsProviderContext = o.sentinelLogin
		s.clients = append(s.clients, redis.NewSentinelClient(&c))
	}
	return s
}

// find returns the primary's address. If the Sentinels disagree, the one that knows the latest failover is right.
func (s *sentinels) find(ctx context.Context, wait time.Duration) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	addrs, epochs, errs := make([]string, len(s.clients)), make([]int, len(s.clients)), make([]error, len(s.clients))
	var asking sync.WaitGroup
	for i, c := range s.clients {
		asking.Go(func() {
			if addrs[i], epochs[i], errs[i] = s.ask(ctx, c); errs[i] != nil {
				epochs[i] = -1
				errs[i] = fmt.Errorf("%s: %w", s.addrs[i], errs[i])
			}
		})
	}
	asking.Wait()
	latest := slices.Index(epochs, slices.Max(epochs))
	if errs[latest] != nil {
		return "", fmt.Errorf("no Sentinel names a primary for %q, the host name in url: %w", s.name, errors.Join(errs...))
	}
	// A few Sentinels with older news may be cut off with the old primary. Most of them have it only if the group is new.
	epoch := epochs[latest]
	answered := len(slices.DeleteFunc(epochs, func(e int) bool { return e < 0 }))
	if epoch < s.epoch && 2*answered <= len(s.clients) {
		return s.primary.Load().(string), nil
	}
	s.epoch = epoch
	return addrs[latest], nil
}

// ask returns the primary that one Sentinel knows, and the number of the failover that elected it.
func (s *sentinels) ask(ctx context.Context, c *redis.SentinelClient) (addr string, epoch int, err error) {
	about, err := c.Master(ctx, s.name).Result()
	if err != nil {
		return "", 0, err
	}
	// Until a failover is complete, about has the new number with the old address.
	at, err := c.GetMasterAddrByName(ctx, s.name).Result()
	if err != nil {
		return "", 0, err
	}
	if len(at) != 2 {
		return "", 0, fmt.Errorf("%q is not a host and a port", at)
	}
	epoch, err = strconv.Atoi(about["config-epoch"])
	return net.JoinHostPort(at[0], at[1]), epoch, err
}

// toPrimary returns a dial function that ignores its address and connects to the primary.
func (s *sentinels) toPrimary(dial connect.Dial) connect.Dial {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		addr := s.primary.Load().(string)
		c, err := dial(ctx, network, addr)
		if err == nil && addr != s.primary.Load() {
			return nil, errors.Join(fmt.Errorf("%s is no longer the primary", addr), c.Close())
		}
		return c, err
	}
}

func (s *sentinels) close() {
	if s == nil {
		return
	}
	for _, c := range s.clients {
		_ = c.Close() // the connection is not needed any more
	}
}

// useSentinels finds the primary, and changes the options so that all connections go to it.
func (d *Driver) useSentinels(ctx context.Context, o *redis.Options) error {
	if o.TLSConfig != nil {
		o.TLSConfig.ServerName = "" // check each certificate against the address of its own server
	}
	s := newSentinels(d.o, *o, d.dialer(o.TLSConfig))
	d.names.Learn(ctx, s.addrs...)
	addr, err := s.find(ctx, d.o.AnswerTimeout/2)
	if err != nil {
		s.close()
		return err
	}
	d.names.Learn(ctx, addr)
	s.primary.Store(addr)
	o.Dialer = s.toPrimary(o.Dialer)
	d.sentinels = s
	return nil
}

// follow closes all connections whenever there is a new primary, until the driver is closed. The old primary may still
// answer, because it does not know of the failover.
func (d *Driver) follow() {
	s := d.sentinels
	for reached := true; ; {
		select {
		case <-d.done:
			return
		case <-time.After(sentinelEvery):
		}
		addr, err := s.find(context.Background(), sentinelWait)
		switch {
		case err == nil && addr != s.primary.Swap(addr):
			d.log.Info("Redis has a new primary", slog.String("server", addr))
			d.conns.CloseAll()
		case err != nil && reached && !d.queues.Closed():
			d.log.Warn("no Sentinel answers, staying with the last primary", slog.Any("error", err))
		}
		reached = err == nil
	}
}
