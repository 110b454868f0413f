# compose.yaml
services:
  broker:
    image: eclipse-mosquitto:2
    restart: unless-stopped
    ports: ["127.0.0.1:1883:1883"]
    volumes:
      - ./mosquitto.conf:/mosquitto/config/mosquitto.conf:ro
      - broker:/mosquitto/data

  stt-worker:
    build: .
    restart: unless-stopped
    user: "12345"
    read_only: true
    environment:
      TARS_SETTINGS_BROKER: mqtt://broker:1883
      TARS_SETTINGS_FLEET_KEY: /run/secrets/fleet.key
      TARS_SETTINGS_INSTANCE: kitchen
      TARS_SETTINGS_STATE_DIR: /state
    secrets: [fleet.key]
    volumes:
      - state:/state

secrets:
  fleet.key:
    file: secrets/fleet.key

volumes:
  broker:
  state:
