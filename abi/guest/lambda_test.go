package guest_test

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi/guest/go/guesthandtest"
	"github.com/guesthand/guesthand/abi/guest/go/lambda"
)

type sqsEvent struct {
	Records []struct {
		ID            string            `json:"messageId"`
		Receipt       string            `json:"receiptHandle"`
		Body          string            `json:"body"`
		BodySum       string            `json:"md5OfBody"`
		AttributesSum string            `json:"md5OfMessageAttributes"`
		System        map[string]string `json:"attributes"`
		Attributes    map[string]struct {
			Text     *string  `json:"stringValue,omitempty"`
			Bytes    []byte   `json:"binaryValue,omitempty"`
			Texts    []string `json:"stringListValues"`
			Binaries [][]byte `json:"binaryListValues"`
			Type     string   `json:"dataType"`
		} `json:"messageAttributes"`
		SourceARN string `json:"eventSourceARN"`
		Source    string `json:"eventSource"`
		Region    string `json:"awsRegion"`
	} `json:"Records"`
}

func runLambda(handler any, body string) guesthandtest.Result {
	lambda.Prepare(func() { lambda.Start(handler) }, nil)
	return guesthandtest.Run(lambda.Handle,
		guesthandtest.Message{ID: "m1", Queue: "q", Attempt: 2, EnqueuedAt: time.UnixMilli(1700), Payload: []byte(body)})
}

// Some signatures are called without reflection.
func TestLambdaSignatures(t *testing.T) {
	type failure struct {
		ItemIdentifier string `json:"itemIdentifier"`
	}
	type response struct {
		BatchItemFailures []failure `json:"batchItemFailures"`
	}
	answer := func(failures []failure, err error) any {
		return func(context.Context, sqsEvent) (response, error) { return response{failures}, err }
	}
	fail := func(e sqsEvent) error { return errors.New(e.Records[0].Body) }
	for _, tc := range []struct {
		handler any
		want    string
	}{
		{fail, "retry body"},
		{func(ctx context.Context, e sqsEvent) error { return errors.Join(ctx.Err(), fail(e)) }, "retry body"},
		{func(_ context.Context, e *sqsEvent) error { return fail(*e) }, "retry body"},
		{func(e sqsEvent) (any, error) { return e.Records[0].ID, nil }, `success "m1"`},
		{func(_ context.Context, e sqsEvent) (string, error) { return e.Records[0].ID, nil }, `success "m1"`},
		{func(sqsEvent) {}, "success "},
		{func(ctx context.Context) error { return ctx.Err() }, "success "},
		{answer(nil, nil), "success "},
		{answer(nil, errors.New("busy")), "retry busy"},
		{answer([]failure{}, nil), `success {"batchItemFailures":[]}`},
		{answer([]failure{{"m1"}}, nil), "retry the handler reports the message in batchItemFailures"},
	} {
		if r := runLambda(tc.handler, "body"); r.Outcome+" "+r.Error+r.Output != tc.want {
			t.Errorf("%T: %+v, want %s", tc.handler, r, tc.want)
		}
	}
}

// The strings of an event share 4,096 bytes. With these sizes, each in turn is the first that does not fit.
func TestLambdaLongBody(t *testing.T) {
	for size := 4000; size < 4100; size++ {
		body := strings.Repeat("x", size)
		r := runLambda(func(e sqsEvent) error {
			r := e.Records[0]
			return fmt.Errorf("%t %s %s %s %s %s", r.Body == body, r.BodySum, r.ID, r.SourceARN,
				r.System["SentTimestamp"], r.System["ApproximateReceiveCount"])
		}, body)
		want := fmt.Sprintf("true %x m1 arn:aws:sqs:us-east-1:000000000000:q 1700 2", md5.Sum([]byte(body)))
		if r.Error != want {
			t.Errorf("%d bytes: %s, want %s", size, r.Error, want)
		}
	}
}
