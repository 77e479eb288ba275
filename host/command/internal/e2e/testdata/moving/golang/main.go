// A handler with AWS's own types. Its event is a pointer, so it goes through JSON.
package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/aws/aws-lambda-go/events"
	"github.com/aws/aws-lambda-go/lambda"
	"github.com/aws/aws-lambda-go/lambdacontext"
)

func main() {
	lambda.Start(func(ctx context.Context, e *events.SQSEvent) error {
		request, _ := lambdacontext.FromContext(ctx)
		fmt.Println(request.AwsRequestID)
		var order struct{ Attempts json.Number }
		if err := json.Unmarshal([]byte(e.Records[0].Body), &order); err != nil {
			return err
		}
		if e.Records[0].Attributes["ApproximateReceiveCount"] != order.Attempts.String() {
			return fmt.Errorf("not before attempt %s", order.Attempts)
		}
		return nil
	})
}
