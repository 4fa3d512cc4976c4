# Debian's DokuWiki behind nginx. Its two replicas share their pages and their sessions.
services:
  web:
    image: oci:target/images:dokuwiki
    command: [nginx, -g, daemon off;]
    stop_signal: SIGQUIT
    ports: ["8080:80"]
    configs: [{ source: site, target: /etc/nginx/sites-available/default }]
    depends_on: [wiki]
    restart: always

  wiki:
    image: oci:target/images:dokuwiki
    command: php-fpm8.2 --nodaemonize --force-stderr
    stop_signal: SIGQUIT
    expose: [9000]
    deploy: { replicas: 2 }
    volumes:
      - data:/var/lib/dokuwiki/data
      - sessions:/var/lib/php/sessions
    configs:
      - { source: pool, target: /etc/php/8.2/fpm/pool.d/zz.conf }
      - { source: settings, target: /etc/dokuwiki/local.protected.php }
      - { source: users, target: /var/lib/dokuwiki/acl/users.auth.php }
    restart: always

volumes:
  data:
  sessions:

configs:
  site:
    content: |
      server {
        listen 80;
        root /usr/share/dokuwiki;
        location ~ \.php$$ {
          include fastcgi.conf;
          fastcgi_pass wiki:9000;
        }
      }
  pool:
    content: |
      [global]
      pid = /run/php-fpm.pid
      [www]
      listen = 9000
  settings:
    content: <?php $$conf['send404'] = 1;
  users:
    # The password is "secret", as an MD5 hash.
    content: |
      editor:5ebe2294ecd0e0f08eab7690d2a6ee69:Editor:editor@example.org:user
