package redisdriver_test

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// The server may have another time, so it gets the length of a delay and not its end.
func TestServerGetsTheLengthOfADelay(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	q := worker(t, s, redisdriver.Options{}, drivers.QueueOptions{Name: "q", Create: true})
	c := client(t, s)
	raw(t, c, "CONFIG", "SET", "slowlog-log-slower-than", "0")
	queuetest.Send(t, q, drivers.Message{Job: "job", NotBefore: time.Now().Add(5 * time.Hour)})
	commands, err := c.SlowLogGet(t.Context(), 100).Result()
	if err != nil {
		t.Fatal(err)
	}
	isDelay := func(arg string) bool {
		ms, err := strconv.Atoi(arg)
		return err == nil && (time.Duration(ms)*time.Millisecond).Round(time.Hour) == 5*time.Hour
	}
	for _, command := range commands {
		if slices.ContainsFunc(command.Args, isDelay) {
			return
		}
	}
	t.Errorf("the server got %v, want five hours in milliseconds", commands)
}
