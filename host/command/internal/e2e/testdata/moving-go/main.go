// An ordinary worker with River and asynq. It runs as a process and as a handler, and notes what its jobs see.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

var (
	pool  = must(pgxpool.New(context.Background(), os.Getenv("DATABASE_URL")))
	paris = must(time.LoadLocation("Europe/Paris"))
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	note("started with", os.Args[1:], "in", paris)
	server := startAsynq()
	client := startRiver()
	<-ctx.Done()
	server.Shutdown()
	note("stopped:", client.Stop(context.Background()))
}

func note(words ...any) {
	must(pool.Exec(context.Background(), `INSERT INTO seen VALUES (trim($1, E'\n'))`, fmt.Sprintln(words...)))
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
