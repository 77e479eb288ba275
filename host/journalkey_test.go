package host_test

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/features/keys"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// onDisk makes the memory broker stand in for an embedded one: it outlives its host, and knows which buckets exist.
type onDisk struct {
	shared
	buckets *sync.Map
}

func (d onDisk) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	if _, ok := d.buckets.Load(o.Name); o.Existing && !ok {
		return nil, drivers.ErrNotFound
	}
	d.buckets.Store(o.Name, true)
	return d.Driver.(drivers.KeyValue).OpenBucket(ctx, o)
}

// parseOnDisk returns the rig's configuration for such a broker.
func (r *rig) parseOnDisk() *config.Config {
	r.t.Helper()
	d := onDisk{shared{Driver: r.driver}, &sync.Map{}}
	kind := drivers.Kind{Name: "memory", System: "memory", Values: true, Alone: func(drivers.Settings) bool { return true },
		Settings: []drivers.Setting{{Name: "dir", Form: drivers.Directory}},
		Open:     func(context.Context, drivers.Settings, drivers.OpenOptions) (drivers.Driver, error) { return d, nil }}
	text := strings.Replace(r.config, `driver = "memory"`, "driver = \"memory\"\ndir = \"broker\"", 1)
	c, err := config.Parse(filepath.Join(r.dir, "config.toml"), []byte(text), os.LookupEnv, []*drivers.Kind{&kind})
	if err != nil {
		r.t.Fatal(err)
	}
	return c
}

// keyed is a data directory with a broker. Each start returns a function that needs the key of the journals.
type keyed struct {
	*rig
	c    *config.Config
	file string
}

func newKeyed(t *testing.T) keyed {
	r := newRig(t, quick)
	return keyed{r, r.parseOnDisk(), filepath.Join(r.dir, "data", "journal.key")}
}

func (k keyed) start() (signal func() error) {
	brokers := host.NewBrokers(k.c, drivers.OpenOptions{Logger: slog.New(slog.NewTextHandler(k.logs, nil))}, drivers.QueueOptions{})
	o := host.NewOperations(k.c, brokers, nil)
	k.t.Cleanup(func() {
		o.Close()
		if err := brokers.Close(context.Background()); err != nil {
			k.t.Error(err)
		}
	})
	return func() error {
		_, err := o.Signal(k.t.Context(), "q", "paid", nil)
		return err
	}
}

func (k keyed) write(ext, text string) {
	if err := os.WriteFile(k.file+ext, []byte(text), 0o600); err != nil {
		k.t.Fatal(err)
	}
}

const wholeKey = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567ABCDEFGHIJKLMNOPQRST"

func TestDamagedKeyIsRefused(t *testing.T) {
	t.Parallel()
	for _, damaged := range []string{"", wholeKey[:26], wholeKey[:51], strings.Repeat("\x00", 52), "short"} {
		k := newKeyed(t)
		k.write("", damaged)
		signal := k.start()
		if err := signal(); err == nil || !strings.Contains(err.Error(), k.file+" is empty or cut off") {
			t.Errorf("%q: %v", damaged, err)
		}
		k.write("", "sixteen or more characters\n")
		if err := signal(); err != nil {
			t.Errorf("%q, after its repair: %v", damaged, err)
		}
	}
}

// An earlier version went on with a damaged key, so its journals need that key.
func TestDamagedKeyCanBeAccepted(t *testing.T) {
	t.Parallel()
	k := newKeyed(t)
	k.write("", "")
	k.write(".accept", "")
	if err := k.start()(); err != nil || !k.logged("others could guess it")() {
		t.Errorf("%v, or no warning", err)
	}
	if key, err := os.ReadFile(k.file); err != nil || len(key) != 0 {
		t.Errorf("the key became %q, %v", key, err)
	}
}

func TestNoNewKeyBesideJournals(t *testing.T) {
	t.Parallel()
	k := newKeyed(t)
	if err := errors.Join(k.start()(), os.Rename(k.file, k.file+".away")); err != nil {
		t.Fatal(err)
	}
	signal := k.start()
	if err := signal(); err == nil || !strings.Contains(err.Error(), k.file+" is missing") {
		t.Errorf("without the key: %v", err)
	}
	if _, err := os.Stat(k.file); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("there is a new key: %v", err)
	}
	if err := errors.Join(os.Rename(k.file+".away", k.file), signal()); err != nil {
		t.Errorf("with the key: %v", err)
	}
}

func TestFailureWithTheKeyIsNotRemembered(t *testing.T) {
	t.Parallel()
	k := newKeyed(t)
	if err := os.Mkdir(k.file, 0o700); err != nil {
		t.Fatal(err)
	}
	signal := k.start()
	if err := signal(); err == nil {
		t.Fatal("a directory was taken for a key")
	}
	if err := errors.Join(os.Remove(k.file), signal()); err != nil {
		t.Error(err)
	}
}

func TestFromJournalKeyToStoreKey(t *testing.T) {
	t.Parallel()
	k := newKeyed(t)
	if err := k.start()(); err != nil {
		t.Fatal(err)
	}
	k.c.Store.Key = "sixteen or more random characters"
	rekey := func(want keys.Result) {
		t.Helper()
		o := host.NewOperations(k.c, host.NewBrokers(k.c, drivers.OpenOptions{Logger: slog.New(slog.DiscardHandler)}, drivers.QueueOptions{}), nil)
		defer o.Close()
		got, err := feature.Of[keys.Keys](o.Features()).Rekey(t.Context(), keys.Request{})
		if err != nil || got.JournalParts != want.JournalParts || got.Done != want.Done {
			t.Errorf("Rekey() = %+v, %v, want %+v", got, err, want)
		}
	}
	rekey(keys.Result{JournalParts: 1, Done: true})
	if err := os.Remove(k.file); err != nil {
		t.Fatal(err)
	}
	rekey(keys.Result{Done: true})
}
