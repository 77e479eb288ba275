//go:build wasip1

package queueing

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Server is a started client of River or server of asynq.
type Server interface {
	Queues() []string // by the library's names
	Handles(job string) bool
	Work(*Run) error
}

var (
	servers []Server
	added   = make(chan struct{}, 1)
	lastAdd time.Time
)

// maxShutdown is how long main may take to return after SIGTERM. The host allows 20 seconds for the whole stop.
const maxShutdown = 15 * time.Second

func init() {
	if _, isWorker := guesthand.Attribute("worker"); !isWorker {
		panic(NeedsWorker)
	}
	os.Args = append([]string{"worker"}, strings.Fields(guesthand.Config("WORKER_ARGS"))...)
	go sendInBackground()
}

// Start runs main until it has started a server. terminate sends SIGTERM, and reports whether the program handles it.
func Start(main func(), terminate func() bool) {
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		main()
	}()
	select {
	case <-added:
	case <-returned:
	}
	if len(servers) == 0 {
		panic("main has returned without a running River client or asynq server; if it needs arguments, set WORKER_ARGS in config")
	}
	guesthand.OnStop(func() {
		if !terminate() {
			return
		}
		select {
		case <-returned:
		case <-time.After(maxShutdown):
			guesthand.Logf(guesthand.LevelWarn, "main has not returned within %s after SIGTERM", maxShutdown)
		}
	})
}

// Add gives a server messages until Remove.
func Add(s Server) {
	servers = append(servers, s)
	lastAdd = time.Now()
	select {
	case added <- struct{}{}:
	default:
	}
}

// nextServer is how long after one server a program may still be starting another.
const nextServer = 10 * time.Second

// awaitServer keeps an instance's first messages from failing because the server for their job starts second.
func awaitServer(job string) {
	for !slices.ContainsFunc(servers, func(s Server) bool { return s.Handles(job) }) {
		select {
		case <-added:
		case <-time.After(min(nextServer-time.Since(lastAdd), guesthand.Remaining()/2)):
			return
		}
	}
}

// Remove undoes Add.
func Remove(s Server) {
	servers = slices.DeleteFunc(servers, func(other Server) bool { return other == s })
}

// serverFor prefers a server with the job and the queue. Without any that has the job, the first one reports that.
func serverFor(queue, job string) Server {
	best := servers[0]
	for _, s := range servers {
		if !s.Handles(job) {
			continue
		}
		if _, ok := ownName(s, queue); ok {
			return s
		}
		best = s
	}
	return best
}

// ownName returns the library's name for a queue of the host.
func ownName(s Server, queue string) (name string, ok bool) {
	for _, name := range s.Queues() {
		if QueueName(name) == queue {
			return name, true
		}
	}
	return queue, false
}

// Refuse returns an error for something that a handler cannot do. The message fails even if the job ignores the error.
func Refuse(why string) error {
	_, err := guesthand.Call("run_refused", "fatal", []byte(why), 0)
	return errors.Join(errors.New(why), err)
}

var warned sync.Map

// WarnOnce logs a text once for each instance.
func WarnOnce(text string) {
	if _, seen := warned.LoadOrStore(text, true); !seen {
		guesthand.Logf(guesthand.LevelWarn, "%s", text)
	}
}
