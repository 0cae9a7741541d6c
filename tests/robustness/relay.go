package main

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync"
	"time"
)

// One relay for each member of the largest cluster.
const relayCount = 5

// etcd's recording client has fixed endpoints and no TLS. A relay is such an endpoint: it leads to one of the current
// voters, over mutual TLS with the files that Quorate provides for clients. It also leads to a voter that Quorate
// drains, as a client with a fixed list of members would.
type relay struct {
	mutex sync.Mutex
	// The voter's address, and a context that ends the connections to it.
	address string
	session context.Context
	end     context.CancelFunc
}

func (c *cluster) startRelays(ctx context.Context) error {
	relays := make([]relay, relayCount)
	for i := range relays {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { listener.Close() })
		c.endpoints = append(c.endpoints, listener.Addr().String())
		c.background.Go(func() {
			for {
				connection, err := listener.Accept()
				if err != nil {
					return
				}
				c.background.Go(func() { relays[i].forward(c, connection) })
			}
		})
	}
	c.background.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(pollInterval) {
			var voters []string
			for _, m := range c.status().Members {
				if address := c.address(m); address != "" && (m.Role == "leader" || m.Role == "voter") {
					voters = append(voters, address)
				}
			}
			for i := 0; i < len(relays) && len(voters) > 0; i++ {
				relays[i].leadTo(ctx, voters[i%len(voters)])
			}
		}
	})
	return nil
}

func (r *relay) leadTo(ctx context.Context, address string) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if address == r.address {
		return
	}
	if r.end != nil {
		r.end()
	}
	r.address = address
	r.session, r.end = context.WithCancel(ctx)
}

func (r *relay) forward(c *cluster, client net.Conn) {
	defer client.Close()
	r.mutex.Lock()
	address, session := r.address, r.session
	r.mutex.Unlock()
	config, err := c.credentials()
	if err != nil || address == "" {
		return
	}
	config.NextProtos = []string{"h2"}
	server, err := (&tls.Dialer{NetDialer: &net.Dialer{Timeout: requestTimeout}, Config: config}).DialContext(session, "tcp", address)
	if err != nil {
		return
	}
	closeBoth := func() { client.Close(); server.Close() }
	defer context.AfterFunc(session, closeBoth)()
	c.background.Go(func() { io.Copy(server, client); closeBoth() })
	io.Copy(client, server)
	closeBoth()
}
