module whitewater/adapters/etcd/decoder

go 1.27

// 3.6 decodes the same wire format as 3.7, whose fields are pointers that the checks would compare by address.
require (
	go.etcd.io/etcd/server/v3 v3.6.17
	go.etcd.io/raft/v3 v3.6.0
)

require (
	github.com/gogo/protobuf v1.3.2 // indirect
	github.com/golang/protobuf v1.5.4 // indirect
	google.golang.org/protobuf v1.36.11 // indirect
)
