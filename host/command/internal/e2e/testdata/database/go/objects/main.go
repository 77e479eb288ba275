// This handler uses S3 as a Lambda does. The payload names a new bucket. Further words, written backwards, must not be
// in the handler's memory afterwards.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"unsafe"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func handle(m *guesthand.Message) error {
	ctx, words := context.Background(), strings.Fields(string(m.Payload()))
	bucket := &words[0]
	c := s3.NewFromConfig(must(config.LoadDefaultConfig(ctx)))
	must(c.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket}))
	must(c.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: new("in/a b"), Body: strings.NewReader("hello")}))
	must(c.CopyObject(ctx, &s3.CopyObjectInput{Bucket: bucket, Key: new("copy"), CopySource: new(*bucket + "/in/a%20b")}))
	body := must(io.ReadAll(must(c.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: new("copy")})).Body))
	head := must(c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: bucket, Key: new("copy")}))
	var keys []string
	for _, o := range must(c.ListObjectsV2(ctx, &s3.ListObjectsV2Input{Bucket: bucket})).Contents {
		keys = append(keys, *o.Key)
	}
	_, err := c.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: new("missing")})
	missing, ok := errors.AsType[*types.NoSuchKey](err)
	if !ok {
		return fmt.Errorf("a missing key: %v", err)
	}
	all := memory()
	for i, word := range words[1:] {
		if hasBackwards(all, word) {
			return fmt.Errorf("word %d is in memory", i+1)
		}
	}
	_, err = fmt.Fprintf(m, "%s %d %s %s", body, *head.ContentLength, strings.Join(keys, ","), missing.ErrorCode())
	return err
}

// memory returns all that the module has used. A block that is larger than the heap comes after it.
func memory() []byte {
	const first = 4096 // Go uses no address below
	end := unsafe.Pointer(&make([]byte, 16<<20)[0])
	size := int(uintptr(end)) - first
	return unsafe.Slice((*byte)(unsafe.Add(end, -size)), size)
}

func hasBackwards(data []byte, word string) bool {
	for at := len(word); at < len(data); at++ {
		n := 0
		for n < len(word) && data[at-n] == word[n] {
			n++
		}
		if n == len(word) {
			return true
		}
	}
	return false
}
