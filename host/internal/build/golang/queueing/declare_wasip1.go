//go:build wasip1

package queueing

import (
	"encoding/json"
	"strconv"
	"unicode/utf8"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// declare tells the host a fact about the program, which `guesthand check` compares with the configuration.
func declare(fact map[string]any) error {
	text, err := json.Marshal(fact)
	if err == nil {
		_, err = guesthand.Call("run_describe", "", text, 0)
	}
	return err
}

// declareServer names a server's queues and jobs. An older host refuses that, and the program works there all the same.
func declareServer(s Server) {
	for _, queue := range s.Queues() {
		if declare(map[string]any{"kind": "serves", "queue": QueueName(queue), "name": queue}) != nil {
			return
		}
	}
	for _, job := range s.Jobs() {
		if declare(map[string]any{"kind": "job", "job": job}) != nil {
			return
		}
	}
}

// Periodic is a job that the library would enqueue at set times. A scheduler in each instance would enqueue it several times, so a
// schedule of the host must do that.
type Periodic struct {
	Name, Queue, Job string // Name is "" if the program has not named it
	Payload          []byte
	Times
	Note string // what a schedule does not do
}

// periodicNames counts the periodic jobs by name.
var periodicNames = map[string]int{}

// maxPayload is the size of the largest payload that certainly fits into a declaration as JSON.
const maxPayload = 2 << 10

// Declare tells the host of the periodic job. `guesthand check` and `guesthand status` object if it has no schedule.
func (p Periodic) Declare() {
	name := p.Name
	if name == "" {
		name = p.Job
	}
	if name == "" {
		name = "periodic"
	}
	if periodicNames[name]++; periodicNames[name] > 1 {
		name += "-" + strconv.Itoa(periodicNames[name])
	}
	if len(p.Payload) > maxPayload || !utf8.Valid(p.Payload) {
		p.Payload = nil
		p.Note = "add the payload, which is binary or too large to show"
	}
	err := declare(map[string]any{"kind": "periodic", "name": name, "queue": QueueName(p.Queue), "job": p.Job,
		"payload": string(p.Payload), "cron": p.Cron, "every": p.Every.Seconds(), "timezone": p.Timezone, "note": p.Note})
	if err != nil {
		WarnOnce("the periodic job " + name + " does not run in a handler; add it to [schedules]")
	}
}
