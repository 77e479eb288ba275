package parts

import "context"

type erasingKey struct{}

// Erasing returns a context under which journal.Store.Abandon also deletes the journals that it abandons. Package journal is frozen,
// and so cannot get a method for that.
func Erasing(ctx context.Context) context.Context { return context.WithValue(ctx, erasingKey{}, true) }

// Erases reports whether a context is from Erasing.
func Erases(ctx context.Context) bool { return ctx.Value(erasingKey{}) != nil }
