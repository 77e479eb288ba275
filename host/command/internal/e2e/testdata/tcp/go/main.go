// This handler uses each client as its own documentation does. Its payload is CLIENT PORT PASSWORD.
package main

import (
	"context"
	"crypto/tls"
	"database/sql"
	"fmt"
	"net/smtp"
	"strings"

	_ "github.com/go-sql-driver/mysql"
	"github.com/redis/go-redis/v9"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestdb" // both packages answer the resolver
	"github.com/guesthand/guesthand/abi/guest/go/guestnet"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

var (
	large = strings.Repeat("ü", 100_000)
	top   *redis.Client
)

func init() {
	options, err := redis.ParseURL(guesthand.Config("REDIS_URL"))
	if err != nil {
		panic(err)
	}
	top = redis.NewClient(options)
}

func handle(m *guesthand.Message) error {
	words := strings.Fields(string(m.Payload()))
	greeting, err := use(words[0], "localhost:"+words[1], words[2])
	if err == nil {
		_, err = fmt.Fprint(m, greeting)
	}
	return err
}

func use(client, address, password string) (string, error) {
	options := &redis.Options{Addr: address, Password: password, ReadTimeout: -1}
	switch client {
	case "mysql":
		return useMySQL(fmt.Sprintf("app:%s@tcp(%s)/", password, address))
	case "mysql-tls":
		return useMySQL(fmt.Sprintf("secure:%s@tcp(%s)/?tls=true", password, address))
	case "smtp":
		return "Grüße", smtp.SendMail(address, smtp.PlainAuth("", "app", password, "localhost"), "shop@example.com",
			[]string{"go@example.com"}, []byte("Subject: Hello\r\n\r\nHello\r\n"))
	case "redis-top":
		return useRedis(top)
	case "redis-tls":
		options.TLSConfig = &tls.Config{}
	case "redis-dial":
		options.Dialer = guestnet.DialTLS
	}
	own := redis.NewClient(options)
	defer own.Close()
	return useRedis(own)
}

func useRedis(client *redis.Client) (string, error) {
	ctx, pipeline := context.Background(), client.TxPipeline()
	pipeline.Set(ctx, "large", large, 0)
	echoed := pipeline.Get(ctx, "large")
	if _, err := pipeline.Exec(ctx); err != nil || echoed.Val() != large {
		return "another value", err
	}
	return client.Echo(ctx, "Grüße").Result()
}

func useMySQL(source string) (string, error) {
	db, err := sql.Open("mysql", source)
	if err != nil {
		return "", err
	}
	defer db.Close()
	var greeting, echoed string
	if err := db.QueryRow("SELECT ?, ?", "Grüße", large).Scan(&greeting, &echoed); err != nil || echoed != large {
		return "another value", err
	}
	return greeting, nil
}
