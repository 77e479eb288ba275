package embeddeddriver

import (
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
	_ "unsafe" // for linkname
)

// To deliver a message again, the server reads the message's whole block into a buffer from a pool. The buffer returns only after the
// next garbage collection, and counts as live memory in that one. Retries come in no order, so the pools would grow with each
// collection until they had the whole backlog. This file bounds them: at the bound, the server collects garbage and uses a buffer again.

// These are the server's pools for buffers of 1, 4 and 8 MiB. They are nil with a version of the server that has other names.
var (
	//go:linkname smallBlocks github.com/nats-io/nats-server/v2/server.blkPoolSmall
	smallBlocks *sync.Pool
	//go:linkname mediumBlocks github.com/nats-io/nats-server/v2/server.blkPoolMedium
	mediumBlocks *sync.Pool
	//go:linkname bigBlocks github.com/nats-io/nats-server/v2/server.blkPoolBig
	bigBlocks *sync.Pool
)

// blocks is shared by all servers of the process, as their pools are.
var blocks blockBudget

// boundPools must be called before a server starts, even without a bound, because a pool cannot be changed while it is in use.
var boundPools = sync.OnceFunc(func() {
	for _, pool := range []*sync.Pool{smallBlocks, mediumBlocks, bigBlocks} {
		if pool != nil {
			blocks.bound(pool)
		}
	}
})

// maxCollections is after how many collections in a row the server gets a new buffer, because it really uses all the others.
const maxCollections = 4

// blockBudget bounds the bytes of the buffers of some pools.
type blockBudget struct {
	maximum     atomic.Int64 // 0: no bound
	used        atomic.Int64 // by the buffers that the garbage collector has not freed
	collections atomic.Int32 // since a pool last had a buffer
}

// bound makes a pool of pointers to arrays count its buffers, and wait for one to return if the budget is used up.
func (b *blockBudget) bound(pool *sync.Pool) {
	allocate := pool.New
	pool.New = func() any {
		if maximum := b.maximum.Load(); maximum > 0 && b.used.Load() >= maximum {
			defer b.collections.Store(0)
			if b.collections.Add(1) <= maxCollections {
				runtime.GC()
				runtime.Gosched() // lets the cleanups fill the pool
				return pool.Get()
			}
		}
		buffer := allocate()
		v := reflect.ValueOf(buffer)
		size := int64(v.Type().Elem().Size())
		b.used.Add(size)
		runtime.AddCleanup((*byte)(v.UnsafePointer()), func(size int64) { b.used.Add(-size) }, size)
		return buffer
	}
}
