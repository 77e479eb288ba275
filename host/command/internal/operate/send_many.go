package operate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/term"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// batchBytes is the size of payloads at which a batch is sent before it is full.
const batchBytes = 4 << 20

// opens reports whether the command opens a cohort. Waiting for many messages needs one.
func (f sendFlags) opens() bool {
	return f.open != cohortFlags{} || (f.wait && f.lines != "")
}

func (f sendFlags) checkMany() error {
	switch {
	case f.lines != "" && (f.payload != "" || f.count != 1):
		return errors.New("--lines has the payloads; leave out --payload and --count")
	case f.key != "":
		return errors.New("--key works for one message outside a cohort")
	case f.cohort != "" && (f.opens() || f.wait):
		return errors.New("--cohort adds to a cohort that is open already; leave out --then, --hold, --name, --expire and --wait")
	}
	return nil
}

// sendMany is `send` with lines, or with a cohort.
func sendMany(ctx context.Context, g *cli.Globals, out io.Writer, f sendFlags, queue, job string) (err error) {
	if err := f.checkMany(); err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	model, timeout, err := f.message(job)
	if err != nil {
		return err
	}
	b := &bulk{g: g, out: out, queue: queue, model: model, cohort: f.cohort}
	if f.lines == "" {
		err = b.repeat(ctx, f.payload, f.count)
	} else {
		lines, unread := readLines(ctx, f.lines)
		if unread != nil {
			return cli.Fail(cli.ExitUsage, "nothing was sent", unread)
		}
		defer func() { err = cmp.Or(err, lines.close()) }()
		b.unit, b.total, b.each = "line", lines.count, lines.each
	}
	if err != nil {
		return err
	}
	return withCohorts(ctx, g, func(s cohortService) error {
		b.s = s
		if !f.opens() {
			return b.send(ctx)
		}
		c, err := b.sendAsCohort(ctx, f)
		if err != nil {
			return err
		}
		if f.wait {
			return awaitCohort(ctx, g, out, s, c, timeout)
		}
		return printCohortID(g, out, c)
	})
}

// bulk sends a message for each of many payloads.
type bulk struct {
	g      *cli.Globals
	s      cohortService
	out    io.Writer
	queue  string
	cohort string // "": none
	model  drivers.Message

	unit  string // what each numbers
	total int
	each  func(func(number int, payload []byte) error) error

	batch   []drivers.Message
	numbers []int // of the batch
	size    int   // of its payloads
	sent    int
}

func (b *bulk) repeat(ctx context.Context, arg string, count int) error {
	payload, err := cli.ReadPayload(ctx, arg, cli.ForAPI)
	b.unit, b.total = "message", count
	b.each = func(f func(int, []byte) error) error {
		for i := range count {
			if err := f(i+1, payload); err != nil {
				return err
			}
		}
		return nil
	}
	return err
}

// sendAsCohort opens, fills and seals a cohort.
func (b *bulk) sendAsCohort(ctx context.Context, f sendFlags) (c host.Cohort, err error) {
	if b.total > host.MaxMembers {
		return c, cli.Fail(cli.ExitUsage, "nothing was sent", fmt.Errorf("%d messages, but a cohort has at most %d members", b.total, host.MaxMembers))
	}
	if f.wait {
		if err := requireHost(b.g, b.s, b.queue); err != nil {
			return c, err
		}
	}
	name := b.model.Job
	if f.lines != "" && f.lines != "-" {
		name = drivers.Abridge(cli.Printable(filepath.Base(f.lines)), drivers.MaxName)
	}
	f.open.name = cmp.Or(f.open.name, name)
	if c, err = f.open.open(ctx, b.g, b.s, b.queue, f.priority); err != nil {
		return c, fmt.Errorf("%w; nothing was sent", err)
	}
	b.cohort = c.ID
	if err = b.send(ctx); err == nil {
		c, err = b.s.SealCohort(ctx, c.ID)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "guesthand: the cohort is not sealed; send what is missing with --cohort %[1]s, "+
			"and then run: guesthand cohorts seal %[1]s\n", b.cohort)
	}
	return c, err
}

func (b *bulk) send(ctx context.Context) error {
	p := cli.NewProgress("sent")
	err := b.each(func(number int, payload []byte) error {
		m := b.model
		m.Payload = bytes.Clone(payload)
		b.batch = append(b.batch, m)
		b.numbers = append(b.numbers, number)
		b.size += len(payload)
		if len(b.batch) < SendBatch && b.size < batchBytes && b.sent+len(b.batch) < b.total {
			return nil
		}
		err := b.flush(ctx, p)
		b.batch, b.numbers, b.size = nil, nil, 0
		p.At(b.sent, b.total)
		return err
	})
	p.End()
	if err == nil {
		fmt.Fprintf(os.Stderr, "sent %d of %d\n", b.sent, b.total)
		noteHandler(ctx, b.g, b.s, b.queue, b.model.Job, "the messages wait for their handler; see: guesthand runs --waiting")
	}
	return err
}

func (b *bulk) flush(ctx context.Context, p *cli.Progress) error {
	if b.cohort != "" {
		if _, err := b.s.AddMembers(ctx, b.cohort, host.NewMembers{Queue: b.queue, Messages: b.batch}); err != nil {
			return b.stopped(b.numbers, err)
		}
		b.sent += len(b.batch)
		return nil
	}
	results, err := b.s.Send(ctx, b.queue, b.batch)
	if term.IsTerminal(int(os.Stdout.Fd())) {
		p.End() // the ids would follow the bar
	}
	var failed []int
	for i, number := range b.numbers {
		if i >= len(results) || results[i].Err != nil {
			failed = append(failed, number)
			continue
		}
		b.sent++
		if err := printSent(b.out, b.g.JSON, results[i]); err != nil {
			return err
		}
	}
	if failed != nil {
		return b.stopped(failed, cmp.Or(err, drivers.FirstError(results)))
	}
	return nil
}

// stopped returns the error of a batch, and says what was sent.
func (b *bulk) stopped(failed []int, err error) error {
	status, word := cli.ExitUnreachable, "not confirmed, but perhaps sent"
	if refusal(err) {
		status, word = cli.ExitUsage, "refused"
	}
	account := fmt.Sprintf("sent %d of %d; %s: %s %s; nothing after %s %d was sent",
		b.sent, b.total, word, b.unit, ranges(failed), b.unit, b.numbers[len(b.numbers)-1])
	return cli.Fail(status, account, err)
}

// ranges writes rising numbers like "3, 7 to 9".
func ranges(numbers []int) string {
	var parts []string
	for len(numbers) > 0 {
		n := 1
		for n < len(numbers) && numbers[n] == numbers[0]+n {
			n++
		}
		part := strconv.Itoa(numbers[0])
		if n > 1 {
			part += " to " + strconv.Itoa(numbers[n-1])
		}
		parts = append(parts, part)
		numbers = numbers[n:]
	}
	return strings.Join(parts, ", ")
}
