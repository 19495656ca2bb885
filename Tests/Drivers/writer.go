// Inserts rows through pgx or lib/pq, and prints the number of each that was acknowledged (DriverTests).
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/jackc/pgx/v4"
	"github.com/jackc/pgx/v4/stdlib"
	"github.com/lib/pq"
	"golang.org/x/sys/unix"
)

// The dialer that `matriarch attach` advises.
var dialer = net.Dialer{
	KeepAlive: 5 * time.Second,
	Control: func(_, _ string, socket syscall.RawConn) (err error) {
		if failure := socket.Control(func(fd uintptr) {
			err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 10000)
		}); failure != nil {
			return failure
		}
		return err
	},
}

// lib/pq needs a dialer with one more method.
type pqDialer struct{ *net.Dialer }

func (d pqDialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	limited, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return d.DialContext(limited, network, address)
}

func open(name, url string) (*sql.DB, error) {
	if os.Getenv("FOLLOWS_ADVICE") == "" {
		return sql.Open(map[string]string{"pgx": "pgx", "pq": "postgres"}[name], url)
	}
	if name == "pgx" {
		config, err := pgx.ParseConfig(url)
		if err != nil {
			return nil, err
		}
		config.DialFunc = dialer.DialContext
		return stdlib.OpenDB(*config), nil
	}
	connector, err := pq.NewConnector(url)
	if err != nil {
		return nil, err
	}
	connector.Dialer(pqDialer{&dialer})
	return sql.OpenDB(connector), nil
}

func main() {
	name := os.Args[1]
	pool, err := open(name, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	for number := 1; ; number++ {
		if _, err := pool.Exec("insert into notes values ($1, $2)", name, number); err != nil {
			log.Print(err)
		} else {
			fmt.Println(number)
		}
		time.Sleep(50 * time.Millisecond)
	}
}
