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

// Server is a River client or an asynq server that the program has started.
type Server interface {
	Queues() []string // the queues that the server works on, under the library's names
	Jobs() []string   // the names or patterns of its jobs, if it knows them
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
}

// Start runs the program's main function until main has started a server. terminate delivers SIGTERM to the program, and
// reports whether the program handles the signal.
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

// Add registers a server, which then gets messages until Remove is called.
func Add(s Server) {
	declareServer(s)
	servers = append(servers, s)
	lastAdd = time.Now()
	select {
	case added <- struct{}{}:
	default:
	}
}

// nextServer is the time after the start of one server during which a program may still be starting another server.
const nextServer = 10 * time.Second

// awaitServer waits for a server that handles the job. Without the wait, an instance's first messages would fail if the
// program starts their server second.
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

// serverFor chooses the server for a message, and prefers a server that has both the job and the queue. If no server has the
// job, serverFor returns the first server, which then reports the unknown job.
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

// Refuse returns an error for something that a handler cannot do. It also tells the host, so the message fails even if the
// job ignores the error.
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
