services:
  db:
    image: postgres:15
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: secret
    ports:
      - "5432:5432"
    volumes:
      - db:/var/lib/postgresql/data
  cache:
    image: redis:7
    restart: unless-stopped
    command: redis-server --appendonly yes --appendfsync always
    ports:
      - "6379:6379"
    volumes:
      - cache:/data
  web:
    image: shop:1
    restart: unless-stopped
    ports:
      - "80:80"
    volumes:
      - ./uploads:/uploads

volumes:
  db:
  cache:
