package cputime

import (
	"context"
	"sync/atomic"
	"time"
)

// Account adds up the processor time that the host uses for one run in other goroutines. Its methods may be called concurrently.
type Account struct {
	Limit time.Duration // 0: none
	used  atomic.Int64
}

// Add counts processor time.
func (a *Account) Add(used time.Duration) { a.used.Add(int64(used)) }

// Used returns the sum.
func (a *Account) Used() time.Duration { return time.Duration(a.used.Load()) }

// Spent reports whether the sum is over the limit.
func (a *Account) Spent() bool { return a.Limit > 0 && a.Used() > a.Limit }

type accountKey struct{}

// WithAccount returns a context whose work counts in an account. If the account is nil, it returns ctx.
func WithAccount(ctx context.Context, a *Account) context.Context {
	if a == nil {
		return ctx
	}
	return context.WithValue(ctx, accountKey{}, a)
}

// AccountIn returns the account of a context, or nil.
func AccountIn(ctx context.Context) *Account {
	a, _ := ctx.Value(accountKey{}).(*Account)
	return a
}
