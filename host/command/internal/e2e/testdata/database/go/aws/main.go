// This handler is as large as real ones get: it links GORM and three services of the AWS SDK. It prints a signed URL,
// and uses the rest only if the payload asks for it.
package main

import (
	"context"
	"errors"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/dynamodb"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestdb"
	"github.com/guesthand/guesthand/abi/guest/go/guesthttp"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	ctx := context.Background()
	c, err := config.LoadDefaultConfig(ctx, config.WithRegion("eu-central-1"), config.WithBaseEndpoint("http://127.0.0.1:1"),
		config.WithHTTPClient(&http.Client{Transport: guesthttp.Transport{}}),
		config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider("id", "secret", "")))
	if err != nil {
		return err
	}
	if string(m.Payload()) == "all" {
		return useAll(ctx, c)
	}
	signed, err := s3.NewPresignClient(s3.NewFromConfig(c)).PresignGetObject(ctx,
		&s3.GetObjectInput{Bucket: aws.String("reports"), Key: aws.String("today")})
	if err != nil {
		return err
	}
	_, err = m.WriteString(signed.URL)
	return err
}

func useAll(ctx context.Context, c aws.Config) error {
	_, put := s3.NewFromConfig(c).PutObject(ctx, &s3.PutObjectInput{})
	_, got := dynamodb.NewFromConfig(c).GetItem(ctx, &dynamodb.GetItemInput{})
	_, sent := sqs.NewFromConfig(c).SendMessage(ctx, &sqs.SendMessageInput{})
	db, err := gorm.Open(postgres.Open("postgres://main"))
	if err != nil {
		return err
	}
	return errors.Join(put, got, sent, db.Exec("SELECT 1").Error)
}
