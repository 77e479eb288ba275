//go:build wasip1

package main

import (
	"context"
	"net/http"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var client = s3.New(s3.Options{Region: "us-east-1", BaseEndpoint: new(os.Getenv("API")), Credentials: aws.AnonymousCredentials{}, HTTPClient: http.DefaultClient})

func handle(m *guesthand.Message) error {
	_, err := client.PutObject(context.Background(), &s3.PutObjectInput{Bucket: new("orders"), Key: new("order"), Body: strings.NewReader(string(m.Payload()))})
	return err
}
