//go:build !wasip1

package main

import (
	"context"

	"github.com/hibiken/asynq"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

// The process makes River's tables, and is its own producer.
func init() {
	ctx, driver := context.Background(), riverpgxv5.New(pool)
	must(must(rivermigrate.New(driver, nil)).Migrate(ctx, rivermigrate.DirectionUp, nil))
	must(must(river.NewClient(driver, &river.Config{})).Insert(ctx, Step{"all"}, nil))
	must(tasks.Enqueue(asynq.NewTask(typeStep, []byte("all"))))
}
