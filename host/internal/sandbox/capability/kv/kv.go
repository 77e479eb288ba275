// Package kv is the capability to store values by key, in the handler's bucket on a broker.
package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Kind describes the capability.
var Kind = &capability.Kind{
	Name: "kv", Key: "kv", Ops: []*capability.Op{get, put, create, remove, putAfter, expireAfter}, Begin: begin,
	Words: capability.OfSDK("kv"),
	Errors: []capability.Error{
		{Err: drivers.ErrNotFound, Code: abi.ErrAbsent, Expected: true},
		{Err: drivers.ErrExists, Code: abi.ErrAbsent, Expected: true},
		{Err: drivers.ErrQuota, Code: abi.ErrTooLarge, Why: overLimit},
		{Err: drivers.ErrTooLarge, Code: abi.ErrTooLarge, Why: overLimit},
		{Err: drivers.ErrInvalid, Code: abi.ErrMalformed},
		{Err: drivers.ErrUnsupported, Code: abi.ErrNotGranted, Why: "kv needs a broker that keeps values"},
	},
	Imports: []capability.Import{
		{Name: get.Name, Params: 4, Func: capability.Method((*session).get)},
		{Name: put.Name, Params: 4, Time: true, Func: store(put)},
		{Name: create.Name, Params: 4, Time: true, Func: store(create)},
		{Name: remove.Name, Params: 2, Func: capability.Method((*session).remove)},
	},
}

const overLimit = "over kv.max_keys, kv.max_bytes or the broker's limit for a value"

var (
	get    = op("kv_get", capability.Reads, drivers.ErrNotFound)
	put    = op("kv_put", capability.Writes, nil)
	create = op("kv_create", capability.Writes, nil)
	remove = op("kv_delete", capability.Writes, nil)
)

// op describes an operation. What a record does not have is answered as by an empty bucket.
func op(name string, effect capability.Effect, unrecorded error) *capability.Op {
	span := []slog.Attr{slog.String("db.operation.name", strings.TrimPrefix(name, "kv_"))}
	return &capability.Op{Name: name, Effect: effect, Noted: capability.TargetAsText,
		Unrecorded: func() error { return unrecorded }, Span: func(*capability.Call) []slog.Attr { return span }}
}

// Grant is what a handler with the key kv has, beside its bucket.
type Grant struct {
	MaxBytes int64 // of keys and values; 0: only the bucket knows
	// MaxPlanned is how many changes a run may plan for after its verdict; 0: the default.
	MaxPlanned int
}

type session struct {
	kind    *capability.Kind
	run     capability.Run
	maximum int64
	warned  bool
	// planned counts the changes that follow the verdict, and held is the memory that they take.
	planned, held int
	mayPlan       int
}

func begin(k *capability.Kind, r capability.Run, grant any) capability.Session {
	g, _ := grant.(Grant)
	return &session{kind: k, run: r, maximum: g.MaxBytes, mayPlan: cmp.Or(g.MaxPlanned, maxPlanned)}
}

// Admit implements capability.Session.
func (s *session) Admit(x *capability.Exchange) (err error) {
	key := x.Target
	if x.Op.Effect == capability.Deferred {
		if key, err = s.admitPlan(x); err != nil {
			return err
		}
	}
	switch {
	case x.TTL < 0:
		return fmt.Errorf("%w: the ttl is negative", capability.ErrMalformed)
	case s.run.Bucket() == nil:
		return fmt.Errorf("%w: the handler has no kv", capability.ErrNotGranted)
	case len(key) == 0 || len(key) > drivers.MaxKey:
		return fmt.Errorf("%w: a key has 1 to %d bytes", capability.ErrMalformed, drivers.MaxKey)
	case s.maximum > 0 && int64(len(x.Target)+len(x.Body)) > s.maximum && (x.Op == put || x.Op == create):
		return drivers.ErrQuota
	}
	return nil
}

// smallValue is the size up to which the copy of a value does not count against the host's memory.
const smallValue = 32 << 10

// Do implements capability.Session. It copies a value, because a driver may still use it after the call, when the guest's
// memory already serves another message.
func (s *session) Do(ctx context.Context, x *capability.Exchange) (a capability.Answer, err error) {
	if len(x.Body) > smallValue && !x.Reserve(len(x.Body)) {
		return a, capability.ErrNoMemory
	}
	switch b, key := s.run.Bucket(), []byte(x.Target); x.Op {
	case get:
		a.Body, err = b.Get(ctx, key)
	case put:
		err = b.Put(ctx, key, bytes.Clone(x.Body), x.TTL)
	case create:
		err = b.Create(ctx, key, bytes.Clone(x.Body), x.TTL)
	case remove:
		err = b.Delete(ctx, key)
	case putAfter, expireAfter:
		err = s.plan(x)
	}
	if len(a.Body) > smallValue && !x.Reserve(len(a.Body)) {
		return capability.Answer{}, capability.ErrNoMemory
	}
	return a, err
}

// Answered implements capability.Session. It warns of a broker's failure once, because the guest may try again many times.
func (s *session) Answered(x *capability.Exchange) {
	if x.Err == nil || s.warned {
		return
	}
	if code := s.kind.Known(x.Err).Code; code == abi.ErrUnavailable || code == abi.ErrTimedOut {
		s.warned = true
		s.run.Log(slog.LevelWarn, x.Name+" failed", slog.Any(logkey.Error, x.Err))
	}
}

// call reads the key of an import. One that is too long is not copied whole.
func (s *session) call(op *capability.Op, params []uint64) capability.Call {
	key := s.run.Memory(params[0], params[1])
	return capability.Call{Name: op.Name, Target: string(key[:min(len(key), drivers.MaxKey+1)])}
}

func (s *session) get(params []uint64) int32 {
	c, dst := s.call(get, params), s.run.Memory(params[2], params[3])
	x := s.run.Do(s.kind, get, c)
	defer s.run.Release(x)
	return x.Fill(dst)
}

func (s *session) remove(params []uint64) int32 {
	return s.run.Do(s.kind, remove, s.call(remove, params)).Fill(nil)
}

// exists is what kv_create returns if the key already has a value.
const exists = 1

// store returns kv_put or kv_create.
func store(op *capability.Op) func(capability.Session, []uint64) int32 {
	return capability.Method(func(s *session, params []uint64) int32 {
		c := s.call(op, params)
		c.Body, c.TTL = s.run.Memory(params[2], params[3]), capability.Milliseconds(int64(params[4]))
		x := s.run.Do(s.kind, op, c)
		s.run.Release(x)
		if errors.Is(x.Err, drivers.ErrExists) {
			return exists
		}
		return x.Fill(nil)
	})
}
