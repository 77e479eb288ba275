package rabbitdriver

import (
	"cmp"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/celery"
)

const formatCelery = celery.Format

// readCelery takes id, job and delay from Celery's headers, unless guesthand's own have them.
func (t *token) readCelery() {
	d, h := t.d, t.props.Headers
	d.ID = cmp.Or(d.ID, drivers.Shorten(textOf(h[celery.ID])))
	d.Job = cmp.Or(d.Job, drivers.Shorten(textOf(h[celery.Task])))
	if values := valuesOf(h); values != "" && h[celery.Values] == nil { // an older host sends that header as it is
		d.Headers[celery.Values] = []string{values}
	}
	if t.props.Priority > 0 {
		d.Headers.Set(celery.Priority, strconv.Itoa(int(t.props.Priority)))
	}
	body, eta, err := celery.Read(d.Headers, t.props.ContentType, d.Payload)
	d.Payload = body
	if err != nil {
		d.Broken = cmp.Or(d.Broken, err.Error())
	}
	if d.Broken == "" && eta.After(t.notBefore) {
		t.notBefore = eta
	}
}

// writeCelery adds what a Celery worker needs to run a message. The receiver waits for its eta.
func writeCelery(p *amqp.Publishing, m drivers.Message) {
	applyValues(p.Headers)
	id := cmp.Or(textOf(p.Headers[celery.ID]), m.ID)
	p.Headers[celery.ID] = id
	p.Headers[celery.Task] = cmp.Or(textOf(p.Headers[celery.Task]), m.Job)
	p.Headers["lang"] = "py"
	if !m.NotBefore.IsZero() {
		p.Headers[celery.ETA] = celery.FormatTime(m.NotBefore)
	}
	delete(p.Headers, celery.Priority)
	p.Priority = celery.PriorityOf(m.Headers)
	p.CorrelationId = short(id)
	p.ContentType = celery.ContentType
	p.ContentEncoding = "utf-8"
}
