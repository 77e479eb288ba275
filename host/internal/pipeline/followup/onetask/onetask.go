// Package onetask keeps a handler that may send to one job from starting the other Celery tasks of the job's handler.
//
// One module has all tasks of a Celery application, and Celery selects a task by a header, not by the message's job. A
// message can also name tasks that follow it. The host does not know which modules use Celery, so it checks every
// message for a job that shares its handler.
package onetask

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/config"
)

// following has the fields in which Celery's protocol 2 names the tasks that follow a task.
var following = []string{"callbacks", "errbacks", "chain", "chord"}

// Celery's body is [args, kwargs, embed].
var (
	bodyStart = lazy.Regexp(`^\x{feff}?\s*\[\s*\[`)
	bodyEnd   = lazy.Regexp(`}\s*]\s*$`)
)

// Check returns an error if a handler's follow-up message could start another task than its job. The sender may do that
// only if it is the job's handler, or may send to that whole handler.
func Check(q *config.Queue, m *drivers.Message, sender *config.Handler) error {
	handler := q.Route(m.Job)
	if handler == m.Job || handler == sender.Job || slices.Contains(sender.Send, q.Name) || slices.Contains(sender.Send, q.Name+"/"+handler) {
		return nil
	}
	cause := otherTaskInHeaders(m)
	if cause == "" {
		cause = otherTaskInBody(m.Payload)
	}
	if cause == "" {
		return nil
	}
	return fmt.Errorf("%s, so the message could start another Celery task than %.100q; to allow that, add %q to send",
		cause, m.Job, q.Name+"/"+handler)
}

// otherTaskInHeaders returns how the headers could select another task, or "".
func otherTaskInHeaders(m *drivers.Message) string {
	for name, values := range m.Headers {
		for _, value := range values {
			switch name = strings.ToLower(name); {
			case name == "task" && value != m.Job:
				return fmt.Sprintf("the header task is %.100q", value)
			case name == "compression" && strings.HasPrefix(value, "application/"):
				return "the header compression hides the payload"
			case name == "celery-values": // it has the headers that are not text
				if cause := fieldOf("the header Celery-Values", []byte(value), "task", "compression"); cause != "" {
					return cause
				}
			}
		}
	}
	return ""
}

// otherTaskInBody returns how a payload could start other tasks, or "".
func otherTaskInBody(payload []byte) string {
	if !bodyStart.Match(payload) || !bodyEnd.Match(payload) {
		return ""
	}
	var parts []json.RawMessage
	if json.Unmarshal(bytes.TrimPrefix(payload, []byte("\ufeff")), &parts) != nil {
		return "the payload is not strict JSON" // Python reads more, such as NaN
	}
	if len(parts) != 3 {
		return ""
	}
	return fieldOf("the payload", parts[2])
}

// fieldOf says which field of following, or of more, a JSON object sets. It returns "" if the object sets none.
func fieldOf(place string, object []byte, more ...string) string {
	var fields map[string]any
	if json.Unmarshal(object, &fields) != nil {
		return place + " has no strict JSON object"
	}
	for _, name := range slices.Concat(following, more) {
		if list, isList := fields[name].([]any); fields[name] != nil && (!isList || len(list) > 0) {
			return place + " sets " + name
		}
	}
	return ""
}
