import sqlalchemy

engine = sqlalchemy.create_engine("postgresql+pg8000://app@main/app")


def handle(message):
    values = r"SELECT 7::int8, 1.50, '2026-07-01'::date, '\x00ff'::bytea, ARRAY[1, 2]"
    with engine.begin() as connection:
        return repr(connection.exec_driver_sql(values).one())
