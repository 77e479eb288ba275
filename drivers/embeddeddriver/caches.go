package embeddeddriver

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"
	"runtime"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// The server stores a stream in blocks of up to 8 MiB. If it has read a block from the disk, the garbage collector may take the
// block's cache. But if a block was read while it was being written, the server pins its cache until the block has had no read for
// ten seconds. So a backlog that is retried, or dead letters that are watched as they arrive, stay in memory as a whole.
//
// The server has no option for that. This file unpins such caches through the server's private fields.

// These are the private fields in use, from an account and from a stream's store.
var (
	accountFields = []string{"mu", "js.mu", "js.streams"}
	storeFields   = []string{"mu", "blks.mu", "blks.index", "blks.cache.buf", "blks.cache.wp", "blks.ecache.strong"}
)

// unpinCaches unpins the caches of full blocks after each garbage collection, until ctx ends. So it costs an idle host nothing.
func (r *running) unpinCaches(ctx context.Context) {
	var done unpinned
	for {
		collected := make(chan struct{})
		// The marker needs a pointer field, or the runtime may allocate it together with objects that stay alive.
		runtime.AddCleanup(new(struct{ _ *byte }), func(c chan struct{}) { close(c) }, collected)
		select {
		case <-ctx.Done():
			return
		case <-collected:
		}
		account, err := r.Load().LookupAccount(hostAccount)
		if err == nil {
			done, err = unpinAccount(account, done)
		}
		if err != nil {
			r.log.Warn("the embedded broker may keep a whole backlog in memory; "+
				"build with the version of nats-server in guesthand's go.mod", slog.Any("error", err))
			return
		}
	}
}

// unpinned has the index up to which each store's blocks are unpinned, so that a large store costs no more than a small one.
type unpinned map[server.StreamStore]uint64

func unpinAccount(account *server.Account, before unpinned) (unpinned, error) {
	if err := checkFields(reflect.TypeOf(account), accountFields); err != nil {
		return nil, err
	}
	after := unpinned{}
	for _, store := range storesOf(reflect.ValueOf(account)) {
		if err := checkFields(reflect.TypeOf(store), storeFields); err != nil {
			return nil, err
		}
		after[store] = unpinStore(reflect.ValueOf(store), before[store])
	}
	return after, nil
}

// storesOf returns the stores on the disk. It holds one lock at a time, because the server takes them in other orders.
func storesOf(account reflect.Value) (stores []server.StreamStore) {
	unlock := lockFields(account)
	js := private(account, "js").Elem()
	unlock()
	if !js.IsValid() {
		return nil
	}
	var streams []any
	unlock = lockFields(js)
	for _, stream := range private(js, "streams").Seq2() {
		streams = append(streams, stream.Interface())
	}
	unlock()
	for _, stream := range streams {
		if s, ok := stream.(interface{ Store() server.StreamStore }); ok {
			if store := s.Store(); store != nil && store.Type() == server.FileStorage {
				stores = append(stores, store)
			}
		}
	}
	return stores
}

// unpinStore unpins the blocks after an index, and returns the index for the next call. It leaves the last block alone, because the
// server would have to load that again for the next write. The next call looks at a pinned block once more: the server's periodic sync
// pins each cache that the garbage collector has not taken yet.
func unpinStore(store reflect.Value, after uint64) (done uint64) {
	defer lockFields(store)()
	blocks := private(store, "blks")
	for i := blocks.Len() - 2; i >= 0; i-- {
		index := private(blocks.Index(i), "index").Uint()
		if i == blocks.Len()-2 {
			done = index
		}
		if index <= after {
			break
		}
		if unpinBlock(blocks.Index(i)) {
			done = index - 1
		}
	}
	return done
}

// unpinBlock leaves a block as if the server had read it from the disk, and reports whether it was pinned.
func unpinBlock(block reflect.Value) (pinned bool) {
	defer lockFields(block)()
	cache := private(block, "cache")
	if !cache.IsNil() && private(cache, "buf").Len() > int(private(cache, "wp").Int()) {
		return true // some bytes are not on the disk, because a write has failed
	}
	strong := private(private(block, "ecache"), "strong")
	pinned = !cache.IsNil() || !strong.IsNil()
	cache.SetZero()
	strong.SetZero()
	return pinned
}

// private returns a field of a struct or of a pointer to a struct, so that it can be changed.
func private(v reflect.Value, name string) reflect.Value {
	f := reflect.Indirect(v).FieldByName(name)
	return reflect.NewAt(f.Type(), f.Addr().UnsafePointer()).Elem()
}

func lockFields(v reflect.Value) (unlock func()) {
	mu := private(v, "mu").Addr().Interface().(sync.Locker)
	mu.Lock()
	return mu.Unlock
}

// checkFields returns an error if a type lacks a field. Another program may build this package with another version of the server.
func checkFields(root reflect.Type, paths []string) error {
	for _, path := range paths {
		t := root
		for name := range strings.SplitSeq(path, ".") {
			for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
				t = t.Elem()
			}
			if t.Kind() != reflect.Struct {
				return fmt.Errorf("%s has no field %s", root, path)
			}
			f, ok := t.FieldByName(name)
			if !ok {
				return fmt.Errorf("%s has no field %s", root, path)
			}
			t = f.Type
		}
	}
	return nil
}
