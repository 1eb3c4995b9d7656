/* Resolves a host and a port with musl's resolver, and connects to the result. */
#include <netdb.h>
#include <stdio.h>
#include <sys/socket.h>

int main(int count, char **arguments) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_ADDRCONFIG}, *result;
    int error = getaddrinfo(arguments[1], arguments[2], &hints, &result);
    if (error) {
        puts(gai_strerror(error));
        return 1;
    }
    if (connect(socket(result->ai_family, SOCK_STREAM, 0), result->ai_addr, result->ai_addrlen)) {
        perror("connect");
        return 1;
    }
    return 0;
}
