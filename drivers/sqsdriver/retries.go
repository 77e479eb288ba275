package sqsdriver

import (
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// A request is sent at most requestTries times, with pauses that double from firstPause: 3 s in all at most.
const (
	requestTries = 6
	firstPause   = 100 * time.Millisecond
)

// throttled matches the refusals after which SQS has certainly done nothing. Only then is it safe to repeat any
// request. A second receive would lease another batch, and a second send would make another message.
var throttled = retry.IsErrorRetryableFunc(func(err error) aws.Ternary {
	if hasCode(err, "RequestThrottled", "ThrottlingException", "Throttling", "KmsThrottled", "KMS.ThrottlingException") {
		return aws.TrueTernary
	}
	return aws.UnknownTernary
})

func retryer(when ...retry.IsErrorRetryable) aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) {
		o.MaxAttempts, o.Retryables, o.RateLimiter = requestTries, when, ratelimit.None
		o.Backoff = retry.BackoffDelayerFunc(func(attempt int, _ error) (time.Duration, error) {
			return connect.Between(firstPause, time.Minute, max(0, attempt-1)), nil
		})
	})
}

// harmless is the option for a request that changes nothing. It is repeated after an error of the server, too.
func harmless(o *sqs.Options) {
	o.Retryer = retryer(throttled, retry.RetryableHTTPStatusCode{Codes: retry.DefaultRetryableHTTPStatusCodes})
}

// repeatedAbove returns the option for receives, renewals and settlements on the queue with this URL. The pump and
// the host repeat those of the work queue themselves. Nobody else repeats those of the dead queue.
func (q *queue) repeatedAbove(url string) func(*sqs.Options) {
	return func(o *sqs.Options) {
		if url == q.n.url {
			o.Retryer = aws.NopRetryer{}
		}
	}
}
