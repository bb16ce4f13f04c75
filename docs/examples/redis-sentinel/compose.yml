# Three Redis servers, and three Sentinels that fail over between them.
services:
  redis1:
    image: redis:7
    command: redis-server --protected-mode no --appendonly yes --appendfsync always
  redis2: &replica
    image: redis:7
    command: redis-server --protected-mode no --appendonly yes --appendfsync always --replicaof redis1 6379
  redis3: *replica
  sentinel:
    image: redis:7
    deploy:
      replicas: 3
    command:
      - sh
      - -c
      - |
        [ -e sentinel.conf ] || cat >sentinel.conf <<EOF
        sentinel resolve-hostnames yes
        sentinel monitor main redis1 6379 2
        sentinel down-after-milliseconds main 5000
        EOF
        exec redis-server sentinel.conf --sentinel
