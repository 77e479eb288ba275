package embeddeddriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/time/rate"
)

const (
	hostUser     = "host"
	hostAccount  = "GUESTHAND"
	producerUser = "producer"
	systemUser   = "system"        // sees and changes which hosts belong to a cluster
	startWait    = 2 * time.Minute // a large store takes long to read
	startPoll    = 20 * time.Millisecond
	busyWait     = 30 * time.Second // how long the host may take to log in to its own server, on a busy machine
)

// accounts separates producers from the store. Their account has no JetStream. It can use only what the host's
// account exports: sending work, and receiving answers. serverOptions sets the passwords. The relay makes sure that
// no client reads another client's inbox.
const accounts = `
accounts {
  GUESTHAND {
    jetstream: enabled
    users: [ { user: "host", password: "host" } ]
    exports: [ { service: "guesthand.*.>" }, { stream: "_INBOX.>" } ]
  }
  PRODUCERS {
    users: [ { user: "producer", password: "producer", permissions: {
      publish: { allow: ["guesthand.*.>"], deny: ["guesthand.dead.>"] }
      subscribe: { allow: ["_INBOX.>"] }
    } } ]
    imports: [
      { service: { account: GUESTHAND, subject: "guesthand.*.>" } },
      { stream: { account: GUESTHAND, subject: "_INBOX.>" } }
    ]
  }
  $SYS { users: [ { user: "system", password: "system" } ] }
}
`

func serverOptions(o Options, secret string) (*server.Options, error) {
	opts := &server.Options{}
	if err := opts.ProcessConfigString(accounts); err != nil {
		return nil, fmt.Errorf("accounts: %w", err)
	}
	for _, u := range opts.Users {
		switch u.Username {
		case hostUser, systemUser:
			u.Password = secret
		case producerUser:
			u.Password = secret
			if o.User != "" {
				u.Username, u.Password = o.User, o.Password
			} else if o.Listen != "" {
				opts.NoAuthUser = producerUser
			}
		}
	}
	opts.ServerName = "guesthand"
	opts.JetStream, opts.StoreDir = true, o.Dir
	opts.SyncAlways, opts.SyncInterval = o.SyncAlways, o.Sync
	opts.MaxPayload = maxPayload
	// The server closes a connection for which more than this waits. The host's own connection needs much: each
	// queue may ask for more than one message of the largest size.
	opts.MaxPending = 1 << 30
	opts.AuthTimeout = busyWait.Seconds()
	opts.NoSigs, opts.DisableJetStreamBanner = true, true
	opts.MaxSubs = 4096    // for one connection; the host needs a few for each queue
	opts.DontListen = true // producers connect to the relay
	return opts, nil
}

// checkListen refuses an address at which others than the operator expects could send work.
func (o Options) checkListen() error {
	if o.Listen == "" {
		return nil
	}
	host, port, err := net.SplitHostPort(o.Listen)
	if err != nil {
		return err
	}
	if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
		return fmt.Errorf("%q has no valid port", o.Listen)
	}
	if (o.User == "") != (o.Password == "") {
		return errors.New("user and password go together; add the other one")
	}
	if o.User == hostUser || o.User == systemUser {
		return fmt.Errorf("the host itself logs in as %q; choose another user", o.User)
	}
	if o.User == "" && !loopback(host) {
		return fmt.Errorf("%q is not loopback, so producers must log in; add user and password, or listen on 127.0.0.1", o.Listen)
	}
	return nil
}

func loopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// startServer returns when the store can be used. n is nil for a single host. Later, failed gets the server's first
// failure to write.
func startServer(ctx context.Context, o Options, secret string, n *node, store *disk,
	failed chan<- string) (*server.Server, error) {
	opts, err := serverOptions(o, secret)
	if err != nil {
		return nil, err
	}
	if opts.JetStreamMaxStore, err = store.serverLimit(n != nil); err != nil {
		o.Logger.Warn("the free space of the disk is unknown, so the broker's size is fixed", slog.Any("error", err))
	}
	if n != nil {
		n.join(opts)
	}
	s, err := server.NewServer(opts)
	if err != nil {
		return nil, err
	}
	own := o.Logger.With(slog.String("component", "nats-server"))
	log := &serverLog{log: own, producers: newLineLimit(own), routes: rate.Sometimes{Interval: time.Minute},
		writeFailed: failed, damage: o.damage, dir: o.Dir}
	s.SetLoggerV2(log, false, false, false)
	started := make(chan struct{})
	go func() {
		defer close(started)
		s.Start()
	}()
	ready := false
	for end := time.Now().Add(startWait); !ready && !log.failed() && ctx.Err() == nil && time.Now().Before(end); {
		ready = s.ReadyForConnections(startPoll)
	}
	if ready && s.JetStreamEnabled() && (n == nil || n.awaitQuorum(ctx, s, o.Logger)) {
		return s, nil
	}
	if err = ctx.Err(); err == nil || log.failed() {
		err = log.reason()
	}
	s.Shutdown()
	s.WaitForShutdown()
	<-started
	return nil, fmt.Errorf("start the server on the store %s: %w", o.Dir, err)
}

// serverLog passes the server's log on, and remembers the last error, which tells why the server could not start.
type serverLog struct {
	log       *slog.Logger
	producers *lineLimit
	fatal     atomic.Bool
	// writeFailed has room for one line that says that the server has stopped writing.
	writeFailed chan<- string
	// damage gets the damaged messages that the server finds in the store at dir.
	damage *damage
	dir    string
	// routes limits the lines about other hosts of a cluster. The server tries them every second.
	routes rate.Sometimes

	mu   sync.Mutex
	last string
}

func (l *serverLog) failed() bool { return l.fatal.Load() }

func (l *serverLog) reason() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last == "" {
		return errors.New("the server was not ready in time")
	}
	return errors.New(l.last)
}

func (l *serverLog) keep(format string, v []any) string {
	text := strings.TrimSpace(fmt.Sprintf(format, v...))
	l.mu.Lock()
	l.last = text
	l.mu.Unlock()
	return text
}

// Noticef implements server.Logger.
func (l *serverLog) Noticef(format string, v ...any) { l.log.Debug(fmt.Sprintf(format, v...)) }

// ourOwn are beginnings of warnings about this package's own choices: passwords that never leave the process, and a
// limit that allows payloads of 8 MiB. In a cluster the driver itself says that it waits for other hosts.
var ourOwn = []string{"Plaintext passwords detected", "Maximum payloads over", "Waiting for routing to be established",
	"JetStream has not established contact", "Metalayer blocking snapshot"}

// expected are parts of warnings about what the server then repairs: an index that is older than the messages, as
// always after a kill, and a host that does not have the latest messages of its cluster yet.
var expected = []string{"state outdated, ", "state is outdated; ", "errored: prior state file",
	"Catchup for stream", "alling behind", "is not current with the meta leader", "Failed to install snapshot"}

// Warnf implements server.Logger.
func (l *serverLog) Warnf(format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	if l.ofProducer(text) {
		return
	}
	if slices.ContainsFunc(ourOwn, func(p string) bool { return strings.HasPrefix(text, p) }) ||
		slices.ContainsFunc(expected, func(p string) bool { return strings.Contains(text, p) }) {
		l.log.Debug(text)
		return
	}
	l.log.Warn(text)
}

// stoppedWriting are parts of the errors after which a stream, or the whole store, takes no more writes. The log is the
// only place where the server reports them all.
var stoppedWriting = []string{"Critical write error", "critical write error", "will be DISABLED"}

// sequence is the part of a line that differs for each message of a damaged block.
var sequence = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(` with sequence \d+`) })

// Errorf implements server.Logger.
func (l *serverLog) Errorf(format string, v ...any) {
	text := fmt.Sprintf(format, v...)
	switch {
	case l.ofProducer(text):
	case slices.ContainsFunc(stoppedWriting, func(p string) bool { return strings.Contains(text, p) }):
		l.log.Error(l.keep(format, v))
		select {
		case l.writeFailed <- text:
		default:
		}
	case l.damage != nil && strings.Contains(text, "malformed or corrupt message in "):
		l.damage.report(filepath.Join(l.dir, streamsDir) + " has a damaged block: " + sequence().ReplaceAllString(text, ""))
	case strings.Contains(text, "route") || strings.Contains(text, " - rid:"):
		l.routes.Do(func() {
			l.log.Warn("the connection to another host of the cluster failed, trying again", slog.String("error", text))
		})
	default:
		l.log.Error(l.keep(format, v))
	}
}

// ofProducer handles a line about a producer's connection, such as a wrong password or a forbidden subject, and
// reports whether it was one. The relay logs these with the producer's address.
func (l *serverLog) ofProducer(text string) bool {
	if !strings.Contains(text, " - cid:") {
		return false
	}
	l.producers.write(slog.LevelDebug, fmt.Sprintf("%.300s", text))
	return true
}

// lineLimit limits the log lines that producers cause: ten at once, then one a second.
type lineLimit struct {
	log    *slog.Logger
	limit  *rate.Limiter
	hidden atomic.Int64
}

func newLineLimit(log *slog.Logger) *lineLimit {
	return &lineLimit{log: log, limit: rate.NewLimiter(rate.Every(time.Second), 10)}
}

func (l *lineLimit) write(level slog.Level, text string, args ...any) {
	if !l.limit.Allow() {
		l.hidden.Add(1)
		return
	}
	if n := l.hidden.Swap(0); n > 0 {
		args = append(args, slog.Int64("not_shown", n))
	}
	l.log.Log(context.Background(), level, text, args...)
}

// Fatalf implements server.Logger. The server's start ends after it.
func (l *serverLog) Fatalf(format string, v ...any) {
	l.keep(format, v)
	l.fatal.Store(true)
}

// Debugf implements server.Logger.
func (l *serverLog) Debugf(format string, v ...any) {}

// Tracef implements server.Logger.
func (l *serverLog) Tracef(format string, v ...any) {}
