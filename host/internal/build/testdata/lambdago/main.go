// The body says what to do.
package main

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-lambda-go/lambda"
)

type event struct {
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

var steps string

func init() { steps += "init" }

func main() {
	steps += " main"
	defer func() { steps += " deferred" }()
	lambda.Start(handle)
}

func handle(ctx context.Context, e event) (any, error) {
	type response map[string][]map[string]string
	switch r := e.Records[0]; r.Body {
	case "ok":
		return response{"batchItemFailures": {}}, nil
	case "report":
		return response{"batchItemFailures": {{"itemIdentifier": r.ID}}}, nil
	case "stranger":
		return response{"batchItemFailures": {{"itemIdentifier": ""}}}, nil
	case "reader":
		return strings.NewReader(`{"batchItemFailures":[{}]}`), nil
	case "event":
		return r, nil
	case "context":
		deadline, _ := ctx.Deadline()
		return []any{time.Until(deadline) > 0, ctx.Err(), steps}, nil
	case "name":
		return []string{os.Getenv("AWS_LAMBDA_FUNCTION_NAME")}, nil
	case "caught":
		return errors.Join(os.WriteFile("/tmp/a", nil, 0o600), os.Truncate("/tmp/a", 500<<20)) == nil, nil
	case "fail":
		return nil, errors.New("out of stock")
	}
	return nil, nil
}
