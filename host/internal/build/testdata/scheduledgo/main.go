// A function that is on a schedule.
package main

import (
	"github.com/aws/aws-lambda-go/lambda"
)

type event struct {
	Size    int
	Source  string
	Records []struct{ Body, EventSourceARN string }
}

func main() {
	lambda.Start(func(e event) ([]any, error) {
		if e.Records == nil {
			return []any{e.Size, e.Source}, nil
		}
		return []any{e.Size, e.Source, e.Records[0].Body, e.Records[0].EventSourceARN}, nil
	})
}
