package sqsdriver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/polling"
)

// batchMax is how many entries SQS takes in one request.
const batchMax = 10

// pooled returns an HTTP client with the SDK's transport. It keeps enough connections for parallel batches, and unlike
// the SDK's own client it can close the idle ones.
func pooled(b *awshttp.BuildableClient) *http.Client {
	t := b.GetTransport()
	t.MaxIdleConnsPerHost = 4 * parallel
	t.MaxIdleConns = max(t.MaxIdleConns, 4*parallel)
	return &http.Client{Transport: plainBodies{t}, CheckRedirect: noRedirect}
}

// plainBodies hides the method WriteTo of the SDK's request bodies. The SDK closes a body when the answer begins, and
// from then on WriteTo returns io.EOF as an error. On a busy machine, net/http may look for the body's end only after
// that. It then closes the connection in the middle of the answer, and received messages stay away for their lease.
type plainBodies struct{ *http.Transport }

func (t plainBodies) RoundTrip(r *http.Request) (*http.Response, error) {
	plain := *r
	if r.Body != nil {
		plain.Body = struct{ io.ReadCloser }{r.Body}
	}
	return t.Transport.RoundTrip(&plain)
}

func noRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// closeIdle closes idle connections.
func (d *Driver) closeIdle() {
	if c, ok := d.c.Options().HTTPClient.(*http.Client); ok {
		c.CloseIdleConnections()
	}
}

// hasCode reports whether SQS refused a request or an entry of a batch with one of these codes. Some errors have an old
// code and a new one.
func hasCode(err error, codes ...string) bool {
	var refused smithy.APIError
	return errors.As(err, &refused) && slices.Contains(codes, refused.ErrorCode())
}

func isMissing(err error) bool {
	return hasCode(err, "QueueDoesNotExist", "AWS.SimpleQueueService.NonExistentQueue")
}

func isDenied(err error) bool {
	return hasCode(err, "AccessDenied", "AccessDeniedException", "AccessDenied.Exception")
}

// isLost reports whether SQS refused a receipt handle because its lease is over. SQS often says that as "invalid
// value". The only other value in these requests is a visibility timeout, which is invalid if it goes beyond the 12
// hours after which SQS ends the lease anyway.
func isLost(err error) bool {
	return hasCode(err, "ReceiptHandleIsInvalid", "MessageNotInflight", "AWS.SimpleQueueService.MessageNotInflight",
		"InvalidParameterValue")
}

// leaseLost adds drivers.ErrLeaseLost to an error that means it.
func leaseLost(err error) error {
	if isLost(err) {
		return fmt.Errorf("%w: %w", drivers.ErrLeaseLost, err)
	}
	return err
}

// call returns the context for one request.
func (q *queue) call(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, q.d.o.CallTimeout)
}

func batches(n int, f func(from, to int)) { polling.Batches(n, batchMax, parallel, f) }

// entryID names an entry of a batch by its index: a batch may hold the same message twice, but no id twice.
func entryID(i int) string { return strconv.Itoa(i) }

// results returns an error for each entry of a batch request. SQS answers with status 200 even if some entries failed.
// An entry that the answer does not mention counts as failed.
func results(n int, succeeded []string, failed []types.BatchResultErrorEntry, err error) []error {
	errs := make([]error, n)
	for i := range errs {
		errs[i] = err
		if err == nil {
			errs[i] = errors.New("the answer does not mention this entry")
		}
	}
	if err != nil {
		return errs
	}
	for _, id := range succeeded {
		if i, bad := strconv.Atoi(id); bad == nil && i >= 0 && i < n {
			errs[i] = nil
		}
	}
	for _, f := range failed {
		if i, bad := strconv.Atoi(aws.ToString(f.Id)); bad == nil && i >= 0 && i < n {
			errs[i] = &smithy.GenericAPIError{Code: aws.ToString(f.Code), Message: aws.ToString(f.Message)}
		}
	}
	return errs
}

func seconds(d time.Duration) int32 {
	return int32(min(copying.WholeSeconds(d)/time.Second, math.MaxInt32))
}
