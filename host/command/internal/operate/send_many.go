package operate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"golang.org/x/term"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
)

// batchBytes is the size of payloads at which a batch is sent before it is full.
const batchBytes = 4 << 20

// sendMany is `send` with lines, or with messages that are counted together.
func sendMany(ctx context.Context, g *cli.Globals, out io.Writer, f sendFlags, queue, job string) (err error) {
	if f.lines != "" && (f.payload != "" || f.count != 1) {
		return cli.Fail(cli.ExitUsage, "", errors.New("--lines has the payloads; leave out --payload and --count"))
	}
	if err := f.checkCounting(); err != nil {
		return cli.Fail(cli.ExitUsage, "", err)
	}
	model, timeout, err := f.message(job)
	if err != nil {
		return err
	}
	b := &bulk{g: g, out: out, queue: queue, model: model}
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
	s, done, err := g.Connect(ctx)
	if err != nil {
		return err
	}
	defer done()
	if b.s = s; f.counts() {
		return b.sendCounted(ctx, f, timeout)
	}
	return b.send(ctx)
}

// bulk sends a message for each of many payloads.
type bulk struct {
	g     *cli.Globals
	s     host.Service
	out   io.Writer
	queue string
	model drivers.Message
	// atOnce sends a whole batch or none of it, and prints no ids. If it is nil, each message has its own answer.
	atOnce func(context.Context, []drivers.Message) error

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
	if b.atOnce != nil {
		if err := b.atOnce(ctx, b.batch); err != nil {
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
