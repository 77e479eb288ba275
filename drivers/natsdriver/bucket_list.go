package natsdriver

import (
	"context"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/listing"
)

// A key is one token of a subject, and no filter matches a part of a token. The server's list of subjects does not help
// either: for each page it sorts all subjects, and a deletion shifts the pages. So a listing reads the stream in the order of
// its sequences. A rewritten key moves to the end, so a listing ends only when it has caught up with the writers.

// scanStep is how many messages one page reads.
const scanStep = 4096

var _ drivers.KeyLister = (*bucket)(nil)

// ListKeys implements drivers.KeyLister. The position is the last sequence that was read.
func (b *bucket) ListKeys(ctx context.Context, prefix []byte, after string, limit int) (keys [][]byte, next string, err error) {
	page, err := listing.BeginKeys[uint64]("nats", b.o.Name, prefix, after, limit)
	if err != nil {
		return nil, "", err
	}
	err = b.doOn(ctx, "list", b.prefix+escapeKey(prefix), func(start string) error {
		ms, ended, err := b.scan(ctx, page.At)
		if err != nil {
			return err
		}
		var subjects []string
		at := page.At
		for _, m := range ms {
			if strings.HasPrefix(m.Subject, start) {
				if len(subjects) == page.Limit {
					ended = false
					break
				}
				subjects = append(subjects, m.Subject)
			}
			at = m.Seq
		}
		if keys, err = b.liveKeys(ctx, subjects); err == nil && !ended {
			next = page.Cursor(at)
		}
		return err
	})
	return keys, next, err
}

// scan returns the subjects and sequences of the messages after a sequence, and reports whether the stream has no more.
func (b *bucket) scan(ctx context.Context, after uint64) (ms []storedMessage, ended bool, err error) {
	s, err := b.d.stream(ctx, b.stream)
	if err != nil {
		return nil, false, err
	}
	last := s.CachedInfo().State.LastSeq
	if after >= last {
		return nil, true, nil
	}
	ms, ended, err = b.readSubjects(ctx, s, after)
	if err != nil || len(ms) > 0 {
		// On a cluster, the consumer may read a replica that lacks the leader's last messages.
		return ms, ended && ms[len(ms)-1].Seq >= last, err
	}
	// An empty batch can also come from a slow server or replica, so the leader decides.
	m, err := b.d.rawMessage(ctx, b.stream, getRequest{Seq: after + 1, NextFor: ">"})
	if isAPIError(err, codeNoMessage) {
		return nil, true, nil
	}
	if err != nil {
		return nil, false, err
	}
	return []storedMessage{*m}, false, nil
}

// readSubjects reads one batch without values through a temporary consumer, and reports whether the consumer has no more.
func (b *bucket) readSubjects(ctx context.Context, s jetstream.Stream, after uint64) (ms []storedMessage, ended bool, err error) {
	ctx, done := b.d.boundRequest(ctx)
	defer func() { err = done(err) }()
	c, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: after + 1, AckPolicy: jetstream.AckNonePolicy,
		HeadersOnly: true, MemoryStorage: true, Replicas: 1, InactiveThreshold: requestTimeout,
	})
	if err != nil {
		return nil, false, err
	}
	defer func() {
		if err := s.DeleteConsumer(ctx, c.CachedInfo().Name); err != nil {
			b.log.Debug("could not delete the consumer of a listing, the server removes it later", slog.Any("error", err))
		}
	}()
	batch, err := c.FetchNoWait(scanStep)
	if err != nil {
		return nil, false, err
	}
	for m := range batch.Messages() { // the client ends the batch after a second of silence
		meta, err := m.Metadata()
		if err != nil {
			return nil, false, err
		}
		if meta.Sequence.Consumer != uint64(len(ms)+1) || ctx.Err() != nil { // a message was lost, or the time is over
			return ms, false, nil
		}
		ms = append(ms, storedMessage{Subject: m.Subject(), Seq: meta.Sequence.Stream})
		ended = meta.NumPending == 0 && len(ms) < scanStep
	}
	return ms, ended, batch.Error()
}

// liveKeys returns the keys of the subjects for which Get finds a value. A scanned message does not tell that: a deletion
// marker may follow it, or its replica may be behind.
func (b *bucket) liveKeys(ctx context.Context, subjects []string) ([][]byte, error) {
	keys := make([][]byte, len(subjects))
	var failed atomic.Bool
	err := inParallel(len(subjects), func(i int) error {
		key, ok := unescapeKey(strings.TrimPrefix(subjects[i], b.prefix))
		if !ok || failed.Load() { // without a server, each further request would wait for its timeout
			return nil
		}
		s, err := b.last(ctx, subjects[i])
		if err != nil {
			failed.Store(true)
		} else if s.live() {
			keys[i] = key
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(keys, func(key []byte) bool { return key == nil }), nil
}

// unescapeKey reverses escapeKey. Other tools can write subjects that belong to no key.
func unescapeKey(token string) (key []byte, ok bool) {
	text, err := url.PathUnescape(strings.ReplaceAll(token, "=", "%"))
	key = []byte(text)
	return key, err == nil && drivers.CheckKey(key) == nil && escapeKey(key) == token
}
