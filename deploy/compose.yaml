services:
  lcfs:
    image: localhost/lcfs
    pull_policy: never
    container_name: lcfs
    command: mount -f /mnt/data
    user: "0"
    privileged: true
    pid: host
    network_mode: none
    restart: always
    stop_grace_period: 90s
    volumes:
      - /var/lib/lcfs-compose:/var/lib/lcfs     # the encrypted data
      - /etc/lcfs-compose:/etc/lcfs             # the only key
      - /mnt/lcfs:/mnt:rshared
