package natsdriver

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"
)

// Error codes of the JetStream API, from the server's errors.json.
const (
	codeNoMessage           = 10037
	codeSequenceNotFound    = 10043
	codeDeleteFailed        = 10057
	codeStreamNotFound      = 10059
	codeDuplicateInProgress = 10158
	codeWrongLastSequence   = 10071
	codeWriteInProgress     = 10164 // another write to the subject is not stored yet, and may still fail
)

// parallel limits how many requests of one batch are in progress at the same time.
const parallel = 32

// requestTimeout limits a single request, unless the caller has set an earlier deadline.
const requestTimeout = 5 * time.Second

// apiError is the server's reason for refusing a request.
type apiError struct {
	Code        int    `json:"code"`
	ErrCode     int    `json:"err_code"`
	Description string `json:"description"`
}

func (e *apiError) Error() string { return fmt.Sprintf("%s (%d)", e.Description, e.ErrCode) }

func isAPIError(err error, code int) bool {
	var e *apiError
	return errors.As(err, &e) && e.ErrCode == code
}

// isConflict reports whether the server refused a conditional write because another writer has changed the subject.
func isConflict(err error) bool { return isAPIError(err, codeWrongLastSequence) }

const (
	// leaderWait is how long a request is repeated while its stream or consumer has no leader. A cluster elects a new
	// leader within 4 to 9 seconds.
	leaderWait = 2 * requestTimeout
	// firstTryWait is how long the first try of a repeated request waits for its answer.
	firstTryWait = time.Second
	// codeUnavailable is the error code for a cluster that has no leader at all.
	codeUnavailable = 10008
)

// withRetries repeats a read-only request until the server answers. A leader that has died never answers, so each try
// has a timeout, and a later try reaches the new leader. The timeout grows, in case the server is only slow.
func withRetries[T any](ctx context.Context, question func(context.Context) (T, error)) (answer T, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	for began := time.Now(); ; {
		try, end := context.WithTimeout(ctx, max(firstTryWait, time.Since(began)/4))
		answer, err = question(try)
		end()
		switch {
		case err == nil || ctx.Err() != nil:
			return answer, err
		case errors.Is(err, context.DeadlineExceeded):
		case unavailable(err):
			if pause(ctx, firstTryWait/4) != nil {
				return answer, err
			}
		default:
			return answer, err
		}
	}
}

func unavailable(err error) bool {
	var refused *jetstream.APIError
	return errors.As(err, &refused) && refused.ErrorCode == codeUnavailable || isAPIError(err, codeUnavailable)
}

// failingOver reports whether an error can come from a node that has just failed: there is no connection or no leader.
func failingOver(err error) bool {
	return unavailable(err) || errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrReconnectBufExceeded) ||
		errors.Is(err, errNoConnection) || errors.Is(err, errConnectionLost)
}

// stream reads the configuration and state of a stream. It returns an error if a newer guesthand has written the stream
// in a newer format.
func (d *Driver) stream(ctx context.Context, name string) (jetstream.Stream, error) {
	s, err := withRetries(ctx, func(ctx context.Context) (jetstream.Stream, error) { return d.js.Stream(ctx, name) })
	if err != nil {
		return nil, err
	}
	return s, checkFormat(s.CachedInfo().Config)
}

// consumer reads the configuration and state of a consumer.
func (d *Driver) consumer(ctx context.Context, stream, name string) (jetstream.Consumer, error) {
	return withRetries(ctx, func(ctx context.Context) (jetstream.Consumer, error) { return d.js.Consumer(ctx, stream, name) })
}

// link has a context that ends when the current connection breaks. Requests stop waiting then, because a request that
// was sent over one connection is never answered over the next connection.
type link struct {
	ctx   context.Context
	sever context.CancelFunc
}

func newLink() *link {
	ctx, sever := context.WithCancel(context.Background())
	return &link{ctx, sever}
}

var errConnectionLost = errors.New("the connection was lost before the answer came")

// boundRequest returns the context for one request. The context ends after requestTimeout, or when the connection
// breaks. The caller must pass the request's error through done, which says in the error if the connection was lost or
// missing.
func (d *Driver) boundRequest(ctx context.Context) (bounded context.Context, done func(error) error) {
	l := d.link.Load()
	bounded, cancel := context.WithTimeout(ctx, requestTimeout)
	stop := context.AfterFunc(l.ctx, cancel)
	return bounded, func(err error) error {
		severed := !stop() && ctx.Err() == nil
		cancel()
		switch {
		// The client returns this error while the connection is down, because the driver has turned its buffer off.
		case errors.Is(err, nats.ErrReconnectBufExceeded):
			return d.explain(errNoConnection)
		case err != nil && severed:
			return errConnectionLost
		}
		return err
	}
}

// request sends a message and waits for one answer.
func (d *Driver) request(ctx context.Context, subject string, body []byte) (*nats.Msg, error) {
	ctx, done := d.boundRequest(ctx)
	m, err := d.nc.RequestWithContext(ctx, subject, body)
	return m, done(err)
}

// apiSubject returns the subject of a call of the JetStream API.
func (d *Driver) apiSubject(call string) string {
	if d.o.Domain == "" {
		return "$JS.API." + call
	}
	return "$JS." + d.o.Domain + ".API." + call
}

// api calls the JetStream API and decodes the answer.
func (d *Driver) api(ctx context.Context, subject string, in, out any) error {
	answer, err := d.call(ctx, subject, in)
	if err != nil {
		return err
	}
	return decodeAnswer(answer, out)
}

func (d *Driver) call(ctx context.Context, subject string, in any) (answer []byte, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	m, err := d.request(ctx, d.apiSubject(subject), body)
	if err != nil {
		return nil, err
	}
	return m.Data, nil
}

func decodeAnswer(data []byte, out any) error {
	var failed struct {
		Error *apiError `json:"error"`
	}
	if err := json.Unmarshal(data, &failed); err != nil {
		return fmt.Errorf("the server's answer cannot be read: %w", err)
	}
	if failed.Error != nil {
		return failed.Error
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(data, out)
}

// storedMessage is a message as the API returns it.
type storedMessage struct {
	Subject string    `json:"subject"`
	Seq     uint64    `json:"seq"`
	Hdrs    []byte    `json:"hdrs"`
	Data    []byte    `json:"data"`
	Time    time.Time `json:"time"`

	Header nats.Header `json:"-"` // nil if the header block cannot be decoded
	tail   uint64      // for a dead letter: the sequence of its tail (see tail.go); 0 if it has no tail
}

// getRequest selects one message of a stream.
type getRequest struct {
	Seq     uint64 `json:"seq,omitempty"`
	LastFor string `json:"last_by_subj,omitempty"`
	// Selects the first message with this subject whose sequence is at least Seq.
	NextFor string `json:"next_by_subj,omitempty"`
}

func byNumber(seq uint64) getRequest       { return getRequest{Seq: seq} }
func lastOf(subject string) getRequest     { return getRequest{LastFor: subject} }
func number(n uint64) string               { return strconv.FormatUint(n, 10) }
func stampToken(unixNano int64) string     { return strconv.FormatInt(unixNano, 36) }
func parseStamp(s string) (int64, error)   { return strconv.ParseInt(s, 36, 64) }
func parseNumber(s string) (uint64, error) { return strconv.ParseUint(s, 10, 64) }

// rawMessage reads a message from the stream's leader, which has the latest writes.
func (d *Driver) rawMessage(ctx context.Context, stream string, r getRequest) (*storedMessage, error) {
	return withRetries(ctx, func(ctx context.Context) (*storedMessage, error) { return d.readMessage(ctx, stream, r) })
}

func (d *Driver) readMessage(ctx context.Context, stream string, r getRequest) (*storedMessage, error) {
	var out struct {
		Message *storedMessage `json:"message"`
	}
	answer, err := d.call(ctx, "STREAM.MSG.GET."+stream, r)
	if err != nil {
		return nil, err
	}
	answer, data := cutData(answer)
	if err := decodeAnswer(answer, &out); err != nil {
		return nil, err
	}
	if out.Message == nil {
		return nil, errors.New("the server's answer has no message")
	}
	if data != nil {
		out.Message.Data = data
	}
	if len(out.Message.Hdrs) > 0 {
		// A damaged header block is not an error here: the caller sees that Header is nil.
		out.Message.Header, _ = nats.DecodeHeadersMsg(out.Message.Hdrs)
	}
	return out.Message, nil
}

// cutData takes the payload out of an answer, because encoding/json needs many times as long for it. If the answer does not have the
// usual form, data is nil and the answer is unchanged.
func cutData(answer []byte) (rest, data []byte) {
	before, after, _ := bytes.Cut(answer, []byte(`,"data":"`)) // in a string, the quotes would be escaped
	encoded, after, found := bytes.Cut(after, []byte(`"`))
	data, err := base64.StdEncoding.AppendDecode(nil, encoded)
	if !found || err != nil {
		return answer, nil
	}
	return slices.Concat(before, after), data
}

// deleteMessage removes one message of a stream permanently. It returns nil if the message is gone already.
func (d *Driver) deleteMessage(ctx context.Context, stream string, seq uint64) error {
	return d.deleteSynced(ctx, Deletion{Stream: stream, Seq: seq}, func() error { return d.deleteUnsynced(ctx, stream, seq) })
}

func (d *Driver) deleteUnsynced(ctx context.Context, stream string, seq uint64) error {
	in := struct {
		Seq     uint64 `json:"seq"`
		NoErase bool   `json:"no_erase"`
	}{seq, true}
	err := d.api(ctx, "STREAM.MSG.DELETE."+stream, in, nil)
	deletedBefore := isAPIError(err, codeDeleteFailed) && strings.Contains(err.Error(), "no message found") // others are still there
	if deletedBefore || isAPIError(err, codeNoMessage) || isAPIError(err, codeSequenceNotFound) {
		return nil
	}
	return err
}

// purge removes the messages of a subject up to a sequence, and reports whether there were any. The server records a
// purge on disk, so the messages do not come back if the server is killed.
func (d *Driver) purge(ctx context.Context, stream, subject string, upTo uint64) (removed bool, err error) {
	err = d.deleteSynced(ctx, Deletion{stream, subject, upTo}, func() (err error) {
		removed, err = d.purgeUnsynced(ctx, stream, subject, upTo)
		return err
	})
	return removed && err == nil, err
}

func (d *Driver) purgeUnsynced(ctx context.Context, stream, subject string, upTo uint64) (removed bool, err error) {
	// With any filter, the server can move the position of an unfiltered consumer past messages that have not ended, and then never
	// delivers them again. So a queue's stream is purged only as a whole.
	if subject == ">" {
		subject = ""
	}
	in := struct {
		Subject string `json:"filter"`
		Before  uint64 `json:"seq"`
	}{subject, upTo + 1}
	var out struct {
		Purged uint64 `json:"purged"`
	}
	err = d.api(ctx, "STREAM.PURGE."+stream, in, &out)
	return out.Purged > 0, err
}

// inParallel calls f for every index below n, with a limited number of calls at a time. It waits for all calls and
// returns the first error.
func inParallel(n int, f func(i int) error) error {
	var calls errgroup.Group
	calls.SetLimit(parallel)
	for i := range n {
		calls.Go(func() error { return f(i) })
	}
	return calls.Wait()
}

var errNoConnection = errors.New("no connection to the server")

// wrap puts the name of the failed operation in front of an error. It returns nil for nil.
func wrap(err error, what string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrReconnectBufExceeded): // the client's error for a connection that is down
		err = errNoConnection
	}
	return fmt.Errorf("%s: %w", what, err)
}

// streamGone reports whether an error may mean that the stream was deleted. On a cluster, the same errors occur while
// the stream has no leader.
func streamGone(err error) bool {
	return errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrNoStreamResponse) ||
		errors.Is(err, nats.ErrNoResponders) || isAPIError(err, codeStreamNotFound)
}

// forEach is inParallel for calls that return no error.
func forEach(n int, f func(i int)) {
	slots := make(chan struct{}, parallel)
	var calls sync.WaitGroup
	for i := range n {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			f(i)
		})
	}
	calls.Wait()
}
