// Package embeddeddriver is the driver for a NATS JetStream server inside this process, with its store in a
// directory: a durable broker without anything to install.
//
// # Mapping, Delivery, Retry and dead letters
//
// As in package natsdriver. Only one process at a time can use the store; a lock file guards it. A write is confirmed when
// it is on the disk, so neither the end of the process nor a power cut loses it: see shadow.go.
//
// The server dies together with the host, and forgets the last deliveries. A journal of started messages survives,
// because it is a file in the store that is mapped into memory. After an unclean end every run that had started counts
// as a stall. Messages that were received and not started do not.
//
// # Listening
//
// With Listen producers can connect, through a relay with its own limits. They use a separate account, which may only
// publish to guesthand.QUEUE.JOB and read the answers in an inbox that they name. Without user and password the address
// must be a loopback one.
//
// # Limits
//
// As in package natsdriver; payloads up to 9 MiB less the headers. The store may grow until its disk is nearly full:
// see disk.go.
package embeddeddriver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
)

// maxPayload is the most bytes of a message, headers included.
const maxPayload = 9 << 20

// defaultSync is how often the changes that no caller waits for are written to the disk.
const defaultSync = time.Second

const lockFile = "guesthand.lock"

// Options say where the store is and who may reach it.
type Options struct {
	// Dir is the store's directory, made where it is missing. Required.
	Dir string
	// By default, a write is on the disk before it is confirmed. SyncAlways also syncs each acknowledgement, and is the default of a
	// cluster. With Sync, writes are confirmed at once and synced at that interval.
	SyncAlways bool
	Sync       time.Duration
	// Listen is a host:port for producers; empty for none. User and Password are
	// theirs, and needed where the address is not a loopback one.
	Listen         string
	User, Password string
	// LockWait is how long to wait for another process that holds the store.
	LockWait time.Duration
	// Worker names this host in dead letters and logs.
	Worker string
	// Logger takes what has no caller to go to; default none.
	Logger *slog.Logger
	// MaxDelay, if not 0, is the longest delay given to the server at once.
	MaxDelay time.Duration
	// CacheBytes, if not 0, is about how much memory all embedded servers of this process use for the blocks of their stores.
	CacheBytes int

	// Peers are the addresses, host:port, of all hosts of a cluster; none for a single host. Self is this host's own
	// entry, by default the one with an address of this machine, or Guest. Secret is shared by all hosts.
	Peers        []string
	Self, Secret string
	// Visit joins a cluster as a client, whatever Self says: for a command that does not keep running.
	Visit bool
	// Merge has, by the name of a bucket, what Import does with a key that the cluster has already. The function returns
	// the new value. In other buckets the cluster's value stays.
	Merge map[string]func(moved, present []byte) ([]byte, error)
	// AfterValues, if set, is called by Import when the values have moved, and before any message does.
	AfterValues func(ctx context.Context, from, to drivers.KeyValue) error

	source drivers.Source // of the producers' present password; may be nil
	lazy   bool           // the caller has set Sync
	damage *damage        // gets what the server finds; nil in a cluster
}

func (o Options) withDefaults() Options {
	o.lazy = o.Sync > 0 && !o.SyncAlways
	if o.Sync <= 0 {
		o.Sync, o.SyncAlways = defaultSync, o.SyncAlways || o.clustered()
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// Caps is what every embedded queue can do.
func Caps() drivers.Caps { return natsdriver.Caps() }

// Driver is an embedded server and the connection to it.
type Driver struct {
	*natsdriver.Driver
	o      Options
	server *running // nil in a host that only uses a cluster
	disk   *disk    // the same
	relay  *relay   // nil if producers cannot connect
	secret string   // the host's own password for the server
	lock   *lock
	keys   *keyLog // nil in a cluster
	shadow *shadow // the same

	mu       sync.Mutex
	journals map[string]*journal // by file name; used by every queue that opens or closes
	closing  sync.Once
	closeErr error
}

var _ drivers.Driver = (*Driver)(nil)

// Open locks the store, starts the server and connects to it.
func Open(ctx context.Context, o Options) (*Driver, error) {
	o = o.withDefaults()
	d, err := open(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("embedded broker: %w", err)
	}
	return d, nil
}

func open(ctx context.Context, o Options) (_ *Driver, err error) {
	if err := o.checkListen(); err != nil {
		return nil, fmt.Errorf("listen: %w", err)
	}
	if key, err := o.checkCluster(); err != nil {
		return nil, fmt.Errorf("%s %w", key, err)
	}
	if o.guest() {
		return visit(ctx, o)
	}
	if o.Dir == "" {
		return nil, errors.New("the store needs a directory: set dir")
	}
	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return nil, err
	}
	o.Dir = dir
	if err := makeSynced(filepath.Join(dir, journalDir)); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	d := &Driver{o: o, journals: map[string]*journal{}, secret: rand.Text()}
	if d.lock, err = acquire(ctx, dir, o.LockWait, o.Logger); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.shutdown())
		}
	}()
	if err := checkStore(dir, o.clustered()); err != nil {
		return nil, err
	}
	var n *node
	if o.clustered() {
		if n, err = newNode(ctx, o); err != nil {
			return nil, err
		}
		d.secret = n.trust.password
	}
	boundPools()
	if o.CacheBytes > 0 {
		blocks.maximum.Store(int64(o.CacheBytes))
	}
	d.disk = &disk{dir: dir, space: diskSpace}
	client := o.client(d.secret)
	if !o.clustered() { // the other hosts of a cluster have the messages and their keys, and know which were delivered
		d.keys = &keyLog{path: filepath.Join(dir, keysFile), log: o.Logger}
		if d.shadow, err = openShadow(o); err != nil {
			return nil, fmt.Errorf("store %s: %w", dir, err)
		}
		client.Journal, client.Keys = d.journal, d.keys
		o.damage = d.shadow.damage
		if d.shadow.linked {
			client.Disk, client.LazyWrites = d.shadow, o.lazy
		} else if !o.lazy {
			o.SyncAlways = true
			o.Logger.Info("the broker cannot use hard links here, so it syncs each write by itself, which is slow", slog.String("dir", dir))
		}
	}
	if d.server, err = run(ctx, o, d.secret, n, d.disk, d.keys.load); err != nil {
		return nil, err
	}
	if err = d.shadow.start(ctx, d.server, o.lazy); err != nil {
		return nil, err
	}
	client.URL, client.InProcess, client.Readers = "nats://embedded", d.server, d.readers
	client.Admit = d.admit
	client.Space = d.disk.room
	if err = d.connect(ctx, client); err != nil {
		return nil, err
	}
	err = d.adoptBuckets(ctx)
	if err == nil && o.Listen != "" {
		disk := client.Disk
		if o.lazy {
			disk = nil
		}
		d.relay, err = listenFor(d.server, d.admit, disk, o)
	}
	if err != nil {
		return nil, errors.Join(err, d.Driver.Close(ctx))
	}
	return d, nil
}

// client returns the options that every connection of a host has.
func (o Options) client(password string) natsdriver.Options {
	return natsdriver.Options{
		User: hostUser, Password: password, Name: "guesthand",
		// Producers may read below _INBOX, so the host's own answers must come elsewhere.
		InboxPrefix: "_HOST." + rand.Text(),
		Worker:      o.Worker, Logger: o.Logger, MaxDelay: o.MaxDelay, Replicas: o.replicas(), Moved: o.clustered(),
		Merge: o.Merge, AfterValues: o.AfterValues,
	}
}

// admit refuses a message that the store cannot take.
func (d *Driver) admit(bytes int, continues bool) error {
	if err := errors.Join(d.server.failure(), d.shadow.failure()); err != nil {
		return err
	}
	return d.disk.admit(bytes, continues)
}

// readers returns how many clients get a copy of what is sent to a subject.
func (d *Driver) readers(subject string) int {
	account, err := d.server.Load().LookupAccount(hostAccount)
	if err != nil {
		return 0
	}
	return account.Interest(subject)
}

// Addr returns the address for producers, or "" if there is none.
func (d *Driver) Addr() string {
	if d.relay == nil {
		return ""
	}
	return d.relay.listener.Addr().String()
}

// Close gives all deliveries back, stops the server and unlocks the store.
func (d *Driver) Close(ctx context.Context) error {
	d.closing.Do(func() {
		d.closeErr = errors.Join(d.Driver.Close(ctx), d.shutdown())
	})
	return d.closeErr
}

// shutdown ends server, shadow, journals and lock, in this order: a journal may be marked clean only after the server has
// written its state.
func (d *Driver) shutdown() error {
	errs := []error{d.relay.close()}
	if d.server != nil {
		d.server.stop()
	}
	errs = append(errs, d.shadow.close())
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, j := range d.journals {
		errs = append(errs, j.end())
	}
	d.journals = nil
	return errors.Join(append(errs, d.keys.close(), d.lock.release())...)
}

// journal opens the journal of a consumer, or returns it if it is open.
func (d *Driver) journal(stream, consumer string) (natsdriver.Journal, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := journalName(stream, consumer)
	if j := d.journals[name]; j != nil {
		j.reopen()
		return j, nil
	}
	j, err := openJournal(filepath.Join(d.o.Dir, journalDir, name), d.o.Logger)
	if err != nil {
		return nil, err
	}
	d.journals[name] = j
	return j, nil
}
