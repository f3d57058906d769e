# Three namenodes, three datanodes and an S3 gateway on one host; see docs/operations/containers.md.
name: ashlar

x-node: &node
  image: ashlar
  restart: unless-stopped
  stop_grace_period: 1m
  depends_on:
    init: {condition: service_completed_successfully}

services:
  # Creates the cluster once, and moves the directory of each node to its volume. A repeated run moves only what is left.
  init:
    image: ashlar
    user: "0"
    entrypoint: [bash, -euc]
    command:
      - |
        cd /volumes/admin
        if [ ! -e cluster ]; then
          rm -rf new
          ashlar init new --namenode-at=nn{1,2,3} --datanode-at=dn{1,2,3} >/dev/null
          printf '\n[client.user]\nuid = 0\ngid = 0\n' >>new/client.toml
          chown -R 900:900 . && sync && mv new cluster
        fi
        for node in nn{1,2,3} dn{1,2,3}; do
          [ -e "cluster/$$node" ] || continue
          cp -a "cluster/$$node" "../$$node/" && chown 900:900 "../$$node" && sync
          rm -rf moved && mv "cluster/$$node" moved
        done
        rm -rf moved && sync
    volumes:
      - admin:/volumes/admin
      - nn1:/volumes/nn1
      - nn2:/volumes/nn2
      - nn3:/volumes/nn3
      - dn1:/volumes/dn1
      - dn2:/volumes/dn2
      - dn3:/volumes/dn3

  nn1:
    <<: *node
    command: [namenode, --config, /srv/ashlar/nn1/node-nn1.toml]
    volumes: [nn1:/srv/ashlar]
  nn2:
    <<: *node
    command: [namenode, --config, /srv/ashlar/nn2/node-nn2.toml]
    volumes: [nn2:/srv/ashlar]
  nn3:
    <<: *node
    command: [namenode, --config, /srv/ashlar/nn3/node-nn3.toml]
    volumes: [nn3:/srv/ashlar]
  dn1:
    <<: *node
    command: [datanode, --config, /srv/ashlar/dn1/node-dn1.toml]
    volumes: [dn1:/srv/ashlar]
  dn2:
    <<: *node
    command: [datanode, --config, /srv/ashlar/dn2/node-dn2.toml]
    volumes: [dn2:/srv/ashlar]
  dn3:
    <<: *node
    command: [datanode, --config, /srv/ashlar/dn3/node-dn3.toml]
    volumes: [dn3:/srv/ashlar]

  # Also the place for commands: docker compose exec s3 ashlar admin status
  s3:
    <<: *node
    environment:
      ASHLAR_CONFIG: /srv/ashlar/cluster/client.toml
    entrypoint: [bash, -euc]
    command:
      - |
        cd /srv/ashlar/cluster
        if [ ! -e gateway.toml ]; then
          rm -f new.toml
          ashlar admin key create --user 0 --acts-for all --client-file new.toml >/dev/null
          mv new.toml gateway.toml
        fi
        exec ashlar s3 --config gateway.toml --set s3.listen=0.0.0.0:9000 --set s3.plain_from=10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    ports: ["127.0.0.1:9000:9000"]
    volumes: [admin:/srv/ashlar]

volumes:
  admin:
  nn1:
  nn2:
  nn3:
  dn1:
  dn2:
  dn3:
