package rabbitdriver

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
)

// formatCelery is version 2 of Celery's message protocol. The driver reads what decides when and where a message
// runs. The body and the other headers are for the handler.
const formatCelery = "celery"

const (
	celeryTask = "task"
	celeryID   = "id"
	celeryETA  = "eta"
	typeJSON   = "application/json"
)

// readCelery takes id, job and delay from Celery's headers, unless guesthand's own have them.
func (t *token) readCelery() {
	d, h := t.d, t.props.Headers
	d.ID = cmp.Or(d.ID, drivers.Shorten(textOf(h[celeryID])))
	d.Job = cmp.Or(d.Job, drivers.Shorten(textOf(h[celeryTask])))
	d.Broken = cmp.Or(d.Broken, celeryRefusal(&t.props))
	if values := valuesOf(h); values != "" && h[celeryValues] == nil { // an older host sends that header as it is
		d.Headers[celeryValues] = []string{values}
	}
	eta, err := drivers.ParseTime(textOf(h[celeryETA]))
	if err != nil {
		d.Broken = cmp.Or(d.Broken, fmt.Sprintf("header %s: %v", celeryETA, err))
	}
	if d.Broken == "" && eta.After(t.notBefore) {
		t.notBefore = eta
	}
}

// celeryRefusal says why no handler can read a message, or returns "".
func celeryRefusal(m *amqp.Delivery) string {
	const remedy = `; set task_serializer = "json" in the producer`
	switch {
	case m.ContentType == "application/x-python-serialize":
		return "the task is serialised with pickle" + remedy
	case textOf(m.Headers[celeryTask]) == "":
		return "it has no header task, so it is not in Celery's protocol 2; set task_protocol = 2 in the producer"
	case !strings.HasPrefix(m.ContentType, typeJSON):
		return fmt.Sprintf("the task has the content type %q%s", m.ContentType, remedy)
	case textOf(m.Headers["compression"]) != "":
		return "the task is compressed; remove task_compression in the producer"
	}
	return ""
}

// writeCelery adds what a Celery worker needs to run a message. The receiver waits for its eta.
func writeCelery(p *amqp.Publishing, m drivers.Message) {
	applyValues(p.Headers)
	id := cmp.Or(textOf(p.Headers[celeryID]), m.ID)
	p.Headers[celeryID] = id
	p.Headers[celeryTask] = cmp.Or(textOf(p.Headers[celeryTask]), m.Job)
	p.Headers["lang"] = "py"
	if !m.NotBefore.IsZero() {
		p.Headers[celeryETA] = m.NotBefore.UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano)
	}
	p.CorrelationId = short(id)
	p.ContentType = typeJSON
	p.ContentEncoding = "utf-8"
}
