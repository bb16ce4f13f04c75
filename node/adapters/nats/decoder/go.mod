module whitewater/adapters/nats/decoder

go 1.22

require (
	github.com/klauspost/compress v1.18.0
	github.com/minio/highwayhash v1.0.3
)

require golang.org/x/sys v0.21.0 // indirect
