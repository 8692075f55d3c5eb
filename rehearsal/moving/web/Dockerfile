FROM python:3.13-alpine
COPY server.py /
USER 1001
CMD ["python", "/server.py"]
